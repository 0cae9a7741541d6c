# shellcheck shell=sh
# Prints the listen URLs of the etcd that has the TCP port $1 open, as lines like `listen-client-urls=URL,URL`. Runs on the
# host as root. etcd takes them from its flags, its environment or its configuration file. No other setting is printed.

# Turns `--flag value`, `ETCD_FLAG=value` and `flag: value` into `flag=value`, and keeps the flags that match $1.
settings() {
  sed -E '/^--?[a-z-]+-(urls|file)$/{N;s/\n/=/}; s/^(--?|ETCD_)//; s/^([a-z-]+): */\1=/' |
    sed -E 's/^([A-Z]+)_([A-Z]+)_/\1-\2-/; s/^([A-Z-]+)_/\1-/; s/^[A-Z-]+=/\L&/' | tr -d "\"'" | grep -E "^$1=" || true
}

inodes=$(cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | tr -s ' ' | grep -E "^ ?[0-9]+: [0-9A-F]+:$(printf %04X "$1") [^ ]+ 0A " |
  sed 's/^ //' | cut -d ' ' -f 10)
for inode in $inodes; do
  find /proc/[0-9]*/fd -lname "socket:\[$inode\]" 2>/dev/null || true
done | cut -d / -f 3 | sort -u | while read -r pid; do
  given=$(cat "/proc/$pid/cmdline" "/proc/$pid/environ" | tr '\0' '\n')
  file=$(printf '%s\n' "$given" | settings config-file | sed -n '1s/^config-file=//p')
  case $file in
    '') printf '%s\n' "$given" ;;
    /*) cat "/proc/$pid/root$file" ;;
    *) cat "/proc/$pid/cwd/$file" ;;
  esac | settings 'listen-[a-z-]+-urls'
done
