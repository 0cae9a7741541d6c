#!/bin/sh
# `quorate up` and `quorate host add` run this script on a host, over SSH and as root. Every command is
# idempotent.
#
#   inspect           prints the state of the host without changing anything
#   put PATH SUM      installs the binary from standard input if its `cksum` output is SUM
#   start UNIT        stores the agent CA from standard input, and starts the agent now and at every boot
#   withdraw          deletes the agent CA, unless the host belongs to a cluster
set -eu
umask 022
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
program=/usr/local/bin/quorate lib=/usr/local/lib/quorate dir=/var/lib/quorate unit=/etc/systemd/system/quorate.service

die() { echo "$*" >&2; exit 1; }
runs() { [ -e $dir/lock ] && ! flock -sn $dir/lock true; }
# Succeeds if the binary of a running process has been replaced since it started.
outdated() { [ "$(readlink "/proc/$1/exe")" = "$program (deleted)" ]; }

inspect() {
  echo "processor $(uname -m)"
  cksum $program $lib/etcd/*/* 2>/dev/null | sed 's/^/program /'
  # Without a cluster state, agents.pem is left over from an `up` that did not create a cluster.
  if [ -e $dir/register.json ] && [ -e $dir/agents.pem ]; then sed 's/^/authority /' $dir/agents.pem; fi
  for data in "$dir"/members/*/data; do [ ! -d "$data" ] || echo "data $data"; done
  echo "time $(date +%s)"
}

put() {
  new=$1.new
  trap 'rm -f "$new"' EXIT
  mkdir -p "${1%/*}"
  cat >"$new"
  chmod 755 "$new"
  [ "$(cksum <"$new")" = "$2" ] || die "cannot install $1: checksum mismatch after the upload"
  "$new" --help >/dev/null 2>&1 || die "cannot run $1 on this host: use a static build, such as the one in the packages"
  sync "$new"
  mv "$new" "$1"
}

start() {
  [ ! -e $dir/record.yaml ] || die "cannot start the agent: $dir is the directory of a local cluster"
  # An agent that is run some other way, such as in a container, already has a directory. Only its CA is set.
  if [ -e $unit ] || [ -e $lib/agent ] || [ ! -e $dir/agent.yaml ]; then ours=yes; else ours=; fi
  if [ -n "$ours" ]; then
    id quorate >/dev/null 2>&1 || useradd --system --user-group --home-dir $dir --shell /usr/sbin/nologin quorate
    mkdir -p $dir
    chmod 700 $dir
    chown -h quorate: $dir
    [ ! -e $dir/members ] || chown -h quorate: $dir/members
  fi
  # Write as the directory's owner, so that root never follows a symlink that another user could create.
  setpriv --reuid "$(stat -c %u $dir)" --regid "$(stat -c %g $dir)" --clear-groups sh -ec \
    "umask 077; cd $dir; cat >agents.new; grep -q 'END PRIVATE KEY' agents.new; sync agents.new; mv agents.new agents.pem"
  if [ -z "$ours" ]; then return; elif [ -d /run/systemd/system ]; then by_systemd "$1"; else by_rc_local; fi
}

withdraw() { [ -e $dir/register.json ] || rm -f $dir/agents.pem; }

by_systemd() {
  verb=start
  if ! printf %s "$1" | cmp -s - $unit; then
    printf %s "$1" >$unit
    systemctl daemon-reload
    verb=restart
  fi
  if ! runs || outdated "$(systemctl show --property MainPID --value quorate)"; then verb=restart; fi
  systemctl enable --quiet quorate
  systemctl $verb quorate
}

by_rc_local() {
  mkdir -p $lib
  cat >$lib/agent.new <<AGENT
#!/bin/sh
# Keeps the Quorate agent running on a host without systemd.
exec </dev/null >>/var/log/quorate.log 2>&1 9>/run/quorate-agent.lock
flock -n 9 || exit 0
cd /
set -a
while :; do
  [ ! -e /etc/default/quorate ] || . /etc/default/quorate
  setpriv --reuid quorate --regid quorate --clear-groups --no-new-privs $program host run 9>&- &
  echo \$! >/run/quorate-agent.pid
  wait
  sleep 1
done
AGENT
  chmod 755 $lib/agent.new
  mv $lib/agent.new $lib/agent
  [ -s /etc/rc.local ] || echo '#!/bin/sh' >/etc/rc.local
  grep -q $lib/agent /etc/rc.local || sed -i --follow-symlinks "1a setsid -f $lib/agent" /etc/rc.local
  chmod +x /etc/rc.local
  pid=$(cat /run/quorate-agent.pid 2>/dev/null || echo 0)
  if outdated "$pid"; then kill "$pid"; fi
  setsid -f $lib/agent
}

"$@"
