# shellcheck shell=sh
# Opens the agent's systemd sandbox for the directories outside /var/lib/quorate. Runs on the host as root, and is idempotent.
#
#   $1  the directory of the backup store, or an empty string
dir=/var/lib/quorate units=/etc/systemd/system
# The name sorts after the drop-in of `systemctl edit`.
name=zz-quorate.conf
[ -d /run/systemd/system ] && [ -e $units/quorate.service ] || exit 0

store=$1
if [ -n "$store" ]; then
  # A process that is blocked on a hung share cannot be killed, so it must not hold a pipe. SIGKILL also ends timeout itself.
  resolved=$(mktemp)
  if { timeout -s KILL 5 realpath -m "$1" </dev/null >"$resolved"; } 2>/dev/null; then store=$(cat "$resolved"); fi
  rm "$resolved"
fi
case $store/ in "$(realpath $dir)"/*) store= ;; esac
members=$(realpath -m $dir/members)
# The agent can change the symlink, so its target must not be able to add settings to a unit.
case $members in "$dir/members" | *[!A-Za-z0-9/._+@:,=-]*) members= ;; esac

mounts() { [ -z "$members" ] || printf '[Unit]\nRequiresMountsFor=%s\n' "$members"; }

sandbox() {
  [ -n "$store$members" ] || return 0
  mounts
  echo '[Service]'
  if [ -n "$store" ]; then
    echo '# The backup store is not in ReadWritePaths=, because the agent could then not start while a network share is down.'
    echo '# File permissions limit where the agent can write.'
    printf 'ReadWritePaths=\nReadWritePaths=%s\n' $dir
    case $store/ in /usr/* | /etc/* | /boot/*) echo ProtectSystem=no ;; *) echo ProtectSystem=full ;; esac
    for public in /tmp /var/tmp /run/lock; do
      case $store/ in "$public"/*) ;; *) echo "ReadOnlyPaths=-$public" ;; esac
    done
  fi
  [ -z "$members" ] || echo "ReadWritePaths=-$members"
  for path in "$store" "$members"; do
    case $path/ in /home/* | /root/*) echo ProtectHome=no ;; esac
  done
}

changed=
write() { # UNIT SETTINGS
  file=$units/$1.d/$name
  text=${2:+"# \`quorate up\` generates this file. Use \`systemctl edit\` for your own settings.
$2"}
  [ "$(cat "$file" 2>/dev/null)" != "$text" ] || return 0
  changed=yes
  if [ -n "$text" ]; then
    mkdir -p "${file%/*}"
    printf '%s\n' "$text" >"$file"
    echo "wrote $file"
  else
    rm "$file"
    rmdir --ignore-fail-on-non-empty "${file%/*}"
    echo "deleted $file"
  fi
}

write quorate-shutdown.service "$(mounts)"
write quorate.service "$(sandbox)"
if [ -n "$changed" ]; then
  systemctl daemon-reload
  systemctl restart quorate
fi
