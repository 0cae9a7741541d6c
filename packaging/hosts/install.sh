#!/bin/sh
# What `quorate up` and `quorate host add` run on a host, by ssh and as root. Each part may be run again.
#
#   inspect           prints what is there, and changes nothing
#   put PATH SUM      installs the program that comes on standard input, of which `cksum` has to say SUM
#   start UNIT        keeps the agents' authority that comes on standard input, and has the agent run now and after each boot
#   withdraw          deletes that authority again, unless the host belongs to a cluster
set -eu
umask 022
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
program=/usr/local/bin/quorate lib=/usr/local/lib/quorate dir=/var/lib/quorate unit=/etc/systemd/system/quorate.service

die() { echo "$*" >&2; exit 1; }
runs() { [ -e $dir/lock ] && ! flock -sn $dir/lock true; }
# Whether a process runs a program that was replaced since.
outdated() { [ "$(readlink "/proc/$1/exe")" = "$program (deleted)" ]; }

inspect() {
  echo "processor $(uname -m)"
  cksum $program $lib/etcd/*/* 2>/dev/null | sed 's/^/program /'
  # Without a register it is what an `up` left that formed nothing.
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
  [ "$(cksum <"$new")" = "$2" ] || die "$1 did not arrive whole"
  "$new" --help >/dev/null 2>&1 || die "$1 does not run here: use a static build, as those of the packages are"
  sync "$new"
  mv "$new" "$1"
}

start() {
  [ ! -e $dir/record.yaml ] || die "$dir is the folder of a cluster on one machine"
  # An agent that a person runs, as in a container, has a folder already, and is left to that person.
  if [ -e $unit ] || [ -e $lib/agent ] || [ ! -e $dir/agent.yaml ]; then ours=yes; else ours=; fi
  if [ -n "$ours" ]; then
    id quorate >/dev/null 2>&1 || useradd --system --user-group --home-dir $dir --shell /usr/sbin/nologin quorate
    mkdir -p $dir
    chmod 700 $dir
    chown -h quorate: $dir
    [ ! -e $dir/members ] || chown -h quorate: $dir/members
  fi
  # As the folder's owner: root follows no link that another user can put there.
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
# Keeps the agent of Quorate running on a host without systemd.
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
