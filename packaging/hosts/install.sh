#!/bin/sh
# Quorate runs this script on a host, over SSH and as root. Every command is idempotent.
#
#   inspect           prints the state of the host without changing anything
#   put PATH SUM      installs the binary from standard input if its `cksum` output is SUM
#   start UNIT UNIT   stores the agent CA from standard input, and starts the agent now and at every boot
#   withdraw          deletes the agent CA, unless the host belongs to a cluster
#   uninstall         stops the agent and its member, deletes what Quorate created, and prints what remains
#   PROGRAM ...       runs any other program
set -eu
umask 022
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
program=/usr/local/bin/quorate lib=/usr/local/lib/quorate dir=/var/lib/quorate unit=/etc/systemd/system/quorate.service
shutdown_unit=/etc/systemd/system/quorate-shutdown.service
# Lists what the host had before the first installation, which `uninstall` keeps.
preexisting=$lib/preexisting
lock=/run/quorate-install.lock

die() { echo "$*" >&2; exit 1; }
runs() { [ -e $dir/lock ] && ! flock -sn $dir/lock true; }
# Succeeds if the binary of a running process has been replaced since it started.
outdated() { [ "$(readlink "/proc/$1/exe")" = "$program (deleted)" ]; }
has_service() { [ -e $unit ] || [ -e $shutdown_unit ] || [ -e $lib/agent ]; }
created() { ! grep -qsxF "$1" $preexisting; }

# Runs a command while no other administrator changes this host. Neither a dropped connection nor a daemon may keep the
# lock, so the command must not read from SSH, and does not inherit the descriptor.
exclusively() {
  (umask 077 && : >>$lock)
  {
    flock -w 120 8 || die "another installation is running on this host: try again when it has finished"
    "$@" 8>&-
  } 8>>$lock
}

record_preexisting() {
  if [ -e $preexisting ] || has_service; then return; fi
  mkdir -p $lib
  {
    for path in $program $dir $dir/members /etc/rc.local; do [ ! -e "$path" ] || echo "$path"; done
    ! id quorate >/dev/null 2>&1 || echo user
  } >$preexisting.new
  mv $preexisting.new $preexisting
}

inspect() {
  # The login shell may have printed an incomplete line.
  echo
  echo "processor $(uname -m)"
  $program version </dev/null 2>/dev/null | sed 's/^/build /'
  cksum $program $lib/etcd/*/* 2>/dev/null | sed 's/^/program /'
  # Without a cluster state, agents.pem is left over from an `up` that did not create a cluster.
  if [ -e $dir/register.json ] && [ -e $dir/agents.pem ]; then sed 's/^/authority /' $dir/agents.pem; fi
  for data in "$dir"/members/*/data; do [ ! -d "$data" ] || echo "data $data"; done
  echo "time $(date +%s)"
}

put() {
  exclusively record_preexisting
  mkdir -p "${1%/*}"
  # Each upload has its own file, because a dropped one may keep its file open for hours.
  find "${1%/*}/" -maxdepth 1 \( -name "${1##*/}.new" -o -name "${1##*/}.*.new" \) -mmin +10 -delete
  new=$1.$$.new
  trap 'rm -f "$new"' EXIT
  cat >"$new"
  chmod 755 "$new"
  [ "$(cksum <"$new")" = "$2" ] || die "cannot install $1: checksum mismatch after the upload"
  if ! error=$("$new" --help 2>&1 >/dev/null); then
    # Without glibc, the shell reports the missing loader as a file that is not found.
    case $error in *GLIBC* | *'not found'* | *'No such file'*)
      error="$error; the packages need glibc 2.28 or newer; on other hosts, use the static binary from the image" ;;
    esac
    die "cannot run $1 on this host: $error"
  fi
  sync "$new"
  mv "$new" "$1"
}

start() {
  authority=$(cat)
  exclusively start_agent "$@"
}

start_agent() {
  [ ! -e $dir/record.yaml ] || die "cannot start the agent: $dir is the directory of a local cluster"
  record_preexisting
  # An agent that is run some other way, such as in a container, already has a directory. Only its CA is set.
  if has_service || [ ! -e $dir/agent.yaml ]; then ours=yes; else ours=; fi
  if [ -n "$ours" ]; then
    # The group outlives an uninstallation if it has other members.
    if getent group quorate >/dev/null; then group=--gid=quorate; else group=--user-group; fi
    id quorate >/dev/null 2>&1 || useradd --system $group --home-dir $dir --shell /usr/sbin/nologin quorate
    mkdir -p $dir
    chmod 700 $dir
    # Root follows only its own symlinks, and the agent can replace `members` once it owns the directory.
    if [ -e $dir/members ] && [ "$(stat -Lc %u $dir)" = 0 ]; then chown quorate: $dir/members; fi
    chown quorate: $dir
    [ ! -e $dir/members ] || chown -h quorate: $dir/members
  fi
  # Write as the directory's owner, so that root never follows a symlink that another user could create.
  printf '%s\n' "$authority" | setpriv --reuid "$(stat -Lc %u $dir)" --regid "$(stat -Lc %g $dir)" --clear-groups sh -ec \
    "umask 077; cd $dir; cat >agents.new; grep -q 'END PRIVATE KEY' agents.new; sync agents.new; mv agents.new agents.pem"
  if [ -z "$ours" ]; then return; elif [ -d /run/systemd/system ]; then by_systemd "$@"; else by_rc_local; fi
}

withdraw() { [ -e $dir/register.json ] || rm -f $dir/agents.pem; }

# Succeeds if a unit differs from what Quorate installed. The sums are those of the releases that kept no copy.
is_edited() {
  [ -e "$1" ] || return 1
  case $(cksum <"$1") in
    "$(cksum 2>/dev/null <"$lib/${1##*/}")" | '3456048195 1226' | '3114238985 1271' | '501007378 1590') return 1 ;;
  esac
}

# Installs the text $2 as the unit $1, unless an administrator has edited that unit.
put_unit() {
  if ! is_edited "$1" && [ "$(cat "$1" 2>/dev/null)" != "$(printf %s "$2")" ]; then
    printf %s "$2" >"$1.new"
    mv "$1.new" "$1"
    systemctl daemon-reload
    verb=restart
  fi
  printf %s "$2" >"$lib/${1##*/}"
}

by_systemd() {
  verb=start
  mkdir -p $lib
  put_unit $unit "$1"
  put_unit $shutdown_unit "$2"
  if ! runs || outdated "$(systemctl show --property MainPID --value quorate)"; then verb=restart; fi
  systemctl enable --quiet quorate quorate-shutdown
  # Never restart this unit, because that stops etcd.
  systemctl start quorate-shutdown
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
  (
    # With \`command\`, a syntax error in the file does not end the shell.
    [ ! -e /etc/default/quorate ] || command . /etc/default/quorate
    exec $(command -v setpriv) --reuid quorate --regid quorate --clear-groups --no-new-privs $program host run
  ) 9>&- &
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

uninstall() {
  [ ! -e $dir/record.yaml ] || die "cannot uninstall: $dir is the directory of a local cluster"
  if ! has_service; then
    [ -e $preexisting ] || [ -e $dir/agent.yaml ] || return 0
    ! runs || die "cannot uninstall: Quorate did not start the agent in $dir; stop the agent or its container first"
    record_preexisting
  fi
  # This file is deleted last, so that an interrupted run continues where it stopped.
  mkdir -p $lib
  touch $preexisting
  stop_service
  end agent_processes
  for file in $unit $shutdown_unit; do
    rm -f "$file" "$file.d/zz-quorate.conf" "$lib/${file##*/}"
    rmdir "$file.d" "$file.wants" 2>/dev/null || true
  done
  rm -f $lib/agent $lib/agent.new /run/quorate-agent.pid /run/quorate-agent.lock /var/log/quorate.log
  [ ! -d /run/systemd/system ] || systemctl daemon-reload
  delete_state
  if created user && [ "$(getent passwd quorate | cut -d: -f6)" = $dir ]; then
    # The next user with the same ID must not inherit the files that remain.
    for path in $dir $dir/members; do [ ! -e "$path" ] || chown -hR --from=quorate root: "$path/"; done
    userdel quorate
  fi
  ! created $program || rm -f $program
  rm -f $lock $program.new $program.*.new $lib/etcd/*/etcd $lib/etcd/*/etcdutl $lib/etcd/*/etcdctl $lib/etcd/*/*.new $preexisting
  rmdir $lib/etcd/* $lib/etcd $lib 2>/dev/null || true
  for path in $program $lib $dir /etc/default/quorate $unit.d $shutdown_unit.d; do [ ! -e "$path" ] || echo "kept $path"; done
}

stop_service() {
  if [ -d /run/systemd/system ]; then
    # `uninstall` reloads systemd once. While a share in /etc/fstab hangs, each reload takes 90 seconds.
    [ ! -e $unit ] || systemctl disable --quiet --no-reload --now quorate
    [ ! -e $shutdown_unit ] || systemctl disable --quiet --no-reload --now quorate-shutdown
  fi
  if grep -qsxF "setsid -f $lib/agent" /etc/rc.local; then
    sed -i --follow-symlinks "\\|^setsid -f $lib/agent\$|d" /etc/rc.local
    if created /etc/rc.local && [ ! -L /etc/rc.local ] && [ "$(cat /etc/rc.local)" = '#!/bin/sh' ]; then rm /etc/rc.local; fi
  fi
  end supervisor
}

supervisor() { find /proc/[0-9]*/fd/9 -maxdepth 0 -lname /run/quorate-agent.lock 2>/dev/null | cut -d/ -f3; }

# The owner alone does not identify these processes, because a user in a container can have the same ID.
agent_processes() {
  grep -lszE "^($program\$|$lib/etcd/|--data-dir=$dir/)" /proc/[0-9]*/cmdline | cut -d/ -f3 | while read -r pid; do
    [ "$(stat -c %U "/proc/$pid" 2>/dev/null)" != quorate ] || echo "$pid"
  done
}

# Ends the processes that the function $1 prints. They have about ten seconds to exit cleanly.
end() {
  for signal in TERM KILL; do
    for pid in $($1); do kill -s $signal "$pid" 2>/dev/null || true; done
    for _ in $(seq 50); do
      [ -n "$($1)" ] || return 0
      sleep 0.2
    done
  done
  die "cannot uninstall: these processes do not exit: $($1)"
}

# Deletes by name, because the directory may also hold a backup store, a mounted disk or the user's own files.
delete_state() {
  [ -d $dir ] || return 0
  cd $dir
  for member in members/*; do
    # A member may have lost its record.
    [ -e "$member/member.yaml" ] || [ -d "$member/data/member" ] || continue
    rm -rf "$member/data"
    rm -rf "$member"
  done
  rm -rf members/.disk members/.removed members/.restore members/.*.new tls users login snapshots .verify .restore .scratch-*
  rm -f agents.pem register.json agent.yaml listen.json status.yaml backups.yaml ./*.request ./*.new lock
  cd /
  for path in $dir/members $dir; do ! created "$path" || rmdir "$path" 2>/dev/null || true; done
}

"$@"
