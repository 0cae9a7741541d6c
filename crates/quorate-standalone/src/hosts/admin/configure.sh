# shellcheck shell=sh
# Configures an installed agent. Runs on the host as root, and is idempotent.
#
#   $1     the contents of listen.json, or an empty string for the defaults
#   $2...  USER:GROUP for each etcd user whose credentials a Unix group can read
dir=/var/lib/quorate shared=/var/lib/quorate-users
drop_in=/etc/systemd/system/quorate.service.d/users.conf
listen=$1
shift

# install.sh keeps a copy of each unit that it was last asked to install.
for copy in /usr/local/lib/quorate/*.service; do
  unit=/etc/systemd/system/${copy##*/}
  [ ! -e "$unit" ] || [ "$(cksum <"$unit")" = "$(cksum <"$copy")" ] || echo "edited $unit"
done

if [ -z "$listen" ]; then
  rm -f $dir/listen.json
else
  # Write as the directory's owner, so that root never follows a symlink that another user could create.
  printf '%s\n' "$listen" | setpriv --reuid "$(stat -Lc %u $dir)" --regid "$(stat -Lc %g $dir)" --clear-groups \
    sh -ec "cd $dir; cat >listen.$$.new; sync listen.$$.new; mv listen.$$.new listen.json"
fi

for place in "$shared"/*; do
  [ -d "$place" ] || continue
  # The files keep the group that they were created with, so a directory with another group is recreated.
  case " $* " in
    *" ${place##*/}:$(stat -c %G "$place") "* | *" ${place##*/}:$(stat -c %g "$place") "*) ;;
    *) rm -rf "$place" ;;
  esac
done

if [ $# = 0 ]; then
  [ ! -d $shared ] || rmdir $shared
  if [ -e $drop_in ]; then
    rm $drop_in
    rmdir "${drop_in%/*}" 2>/dev/null || true
    [ ! -d /run/systemd/system ] || systemctl daemon-reload
  fi
  exit 0
fi

mkdir -p $shared
for pair; do
  if getent group "${pair#*:}" >/dev/null; then
    # With the setgid bit, the agent's files get the group although the agent is not a member of it.
    install -d -m 2750 -o "$(stat -Lc %u $dir)" -g "${pair#*:}" "$shared/${pair%%:*}"
  else
    echo "no-group ${pair#*:}"
  fi
done

if [ -d /run/systemd/system ] && [ -e /etc/systemd/system/quorate.service ] && [ ! -e $drop_in ]; then
  mkdir -p "${drop_in%/*}"
  printf '[Service]\nReadWritePaths=-%s\n' $shared >$drop_in
  systemctl daemon-reload
  systemctl restart quorate
fi
