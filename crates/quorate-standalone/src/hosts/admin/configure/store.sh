# shellcheck shell=sh
# Makes the directory of the backup store writable for the agent, or fails with the reason. Runs on the host as root.
#
#   $1  the directory
#   $2  `create` if root may create the directory, or give an empty one to the agent
store=$1
die() { echo "$*" >&2; exit 1; }
as_agent() { setpriv --reuid quorate --regid quorate --init-groups "$@" 2>/dev/null; }
is_writable() { as_agent mkdir -p -m 700 "$store" && as_agent test -w "$store"; }

# An agent in a container has its own mounts and its own user.
[ -e /etc/systemd/system/quorate.service ] || [ -e /usr/local/lib/quorate/agent ] || exit 0

path=$(realpath -ms "$store") create=$2
while [ "$path" != / ]; do
  if findmnt --fstab --mountpoint "$path" >/dev/null || grep -qsxF "Where=$path" /etc/systemd/system/*.mount; then
    mountpoint -q "$path" || die "$path is not mounted: mount it, and run \`quorate up -f FILE\` again"
  fi
  # Root never follows a path that another user can change.
  [ "$(stat -c %u "$path" 2>/dev/null || echo 0)" = 0 ] || create=
  path=$(dirname "$path")
done

! is_writable || exit 0
if [ -n "$create" ] && [ -z "$(ls -A "$store" 2>/dev/null)" ]; then
  mkdir -p "$store"
  chown quorate: "$store"
  chmod 700 "$store"
fi
is_writable || die "the user quorate (ID $(id -u quorate)) cannot write to it: make that user its owner, with the same ID on all hosts"
