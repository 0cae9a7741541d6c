# Functions for scripts that try the release files as a user would. Logs are written to the current directory.

die() {
  echo "${0##*/}: $*" >&2
  exit 1
}

prints() { # TEXT COMMAND... : fails unless the command succeeds and its output contains the text
  local output
  output=$("${@:2}") || die "${*:2} failed: $output"
  [[ $output = *"$1"* ]] || die "the output of ${*:2} does not contain '$1': $output"
}

eventually() { # COMMAND...
  local deadline=$((SECONDS + 120))
  until ("$@") >attempt.log 2>&1; do
    [ "$SECONDS" -lt "$deadline" ] || die "timed out waiting for $*"$'\n'"$(tail -n 20 ./*.log)"
    sleep 0.5
  done
}

# Runs a command when the step ends, before the commands that were deferred earlier.
defer() { # COMMAND...
  deferred="${*@Q} || true; ${deferred:-}"
  trap 'eval "$deferred"' EXIT
}

stop() { kill "$1" && wait "$1"; } # PID

start() { # COMMAND... : runs a server until the step ends
  "$@" >"${1##*/}.log" 2>&1 &
  defer stop $!
}
