# Timing, logging, locking and error helpers for the setup scripts.
# Set `step` to the name of the step before sourcing this file.
#
#   TESTBED_LOCK_TIMEOUT  seconds to wait for another set-up (default: 3600)
#   TESTBED_PROGRESS      set by display.py to the directory from which it reads the state of each step
# shellcheck shell=sh

log=$(mktemp "${TMPDIR:-/tmp}/wan-testbed-${step:?}.XXXXXX")
ticker=
start_time=$(date +%s)
trap finish_step EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

finish_step() {
    stop_ticker
    set_state "$step" finished
    rm -f "$log"
}

# set_state STEP STATE: tell the progress display, if there is one, that a step is planned, running or finished.
set_state() {
    [ ! -d "${TESTBED_PROGRESS:-}" ] || echo "$2" >"$TESTBED_PROGRESS/$1"
}

# report_status STATUS: print the outcome of the step and the elapsed time.
report_status() {
    printf '%-12s %-12s %8d s\n' "$step" "$1" $(($(date +%s) - start_time))
}

# log_info TEXT: print a progress message.
log_info() {
    printf '%-12s %s\n' "$step" "$1"
}

# fail CODE MESSAGE [HINT...]: print an error and one line per hint, then exit.
fail() {
    code=$1
    printf '%-12s failed: %s\n' "$step" "$2" >&2
    shift 2
    for line; do printf '%-12s %s\n' '' "$line"; done >&2
    exit "$code"
}

# run_logged COMMAND...: run a command with its output redirected to the log. Without a progress display, print a
# heartbeat every 15 s.
run_logged() {
    set_state "$step" running
    [ -d "${TESTBED_PROGRESS:-}" ] || start_ticker
    status=0
    "$@" >>"$log" 2>&1 </dev/null || status=$?
    stop_ticker
    return "$status"
}

# run_interactive COMMAND...: run a command that prompts on the terminal, while the progress display prints nothing.
run_interactive() {
    if [ ! -d "${TESTBED_PROGRESS:-}" ]; then
        "$@"
        return
    fi
    : >"$TESTBED_PROGRESS/pause.$$"
    for _ in 1 2 3 4 5 6 7 8 9 10; do
        [ ! -e "$TESTBED_PROGRESS/paused.$$" ] || break
        sleep 0.2
    done
    status=0
    "$@" || status=$?
    rm -f "$TESTBED_PROGRESS/pause.$$" "$TESTBED_PROGRESS/paused.$$"
    return "$status"
}

# The ticker exits if the script is killed. Its sleep can keep neither an output pipe nor the lock open.
start_ticker() {
    (
        exec 9<&-
        waited=0
        while sleep 1 >/dev/null 2>&1 && kill -0 $$ 2>/dev/null; do
            waited=$((waited + 1))
            [ $((waited % 15)) -ne 0 ] || printf '%-12s ... %d s\n' "$step" $(($(date +%s) - start_time))
        done
    ) &
    ticker=$!
}

# Use SIGKILL, because a newly forked shell can miss other signals.
stop_ticker() {
    [ -z "$ticker" ] || kill -KILL "$ticker" 2>/dev/null || true
    ticker=
}

# Print the end of the log to stderr.
show_log() {
    tail -n 20 "$log" | sed 's/^/    | /' >&2
}

# lock_directory DIRECTORY: wait for an exclusive lock, which lasts until this shell and its children have exited.
# The lock is flock(2) on the directory itself, held through descriptor 9. It therefore needs no file, and cannot
# outlive its holder. The checkout's lock protects .venv and everything in it.
lock_directory() {
    lock_timeout=${TESTBED_LOCK_TIMEOUT:-3600}
    case $lock_timeout in
        *[!0-9]* | 0?*)
            fail 2 "invalid TESTBED_LOCK_TIMEOUT '$lock_timeout'" "Specify a whole number of seconds, such as 600." ;;
    esac
    exec 9<"$1"
    ! try_lock || return 0
    locked_directory=$(cd "$1" && pwd)
    log_info "waiting up to $lock_timeout s for another set-up that uses $locked_directory"
    set_state "$step" waiting
    deadline=$(($(date +%s) + lock_timeout))
    until try_lock; do
        [ "$(date +%s)" -lt "$deadline" ] ||
            fail 1 "another set-up still uses $locked_directory after $lock_timeout s" \
                "Wait for it or stop it, then try again. TESTBED_LOCK_TIMEOUT sets the timeout."
        sleep 0.2
    done
}

# Fail only if another process holds the lock, so that set-up also works on a file system without locks.
# macOS has no flock command, but its make comes with a Python that is sufficient for this.
try_lock() {
    lock_status=0
    if command -v flock >/dev/null 2>&1; then
        flock -n 9 2>/dev/null || lock_status=$?
        [ "$lock_status" -ne 1 ]
    else
        python3 -c 'import fcntl, sys
try:
    fcntl.flock(9, fcntl.LOCK_EX | fcntl.LOCK_NB)
except BlockingIOError:
    sys.exit(75)' 2>/dev/null || lock_status=$?
        [ "$lock_status" -ne 75 ]
    fi
}
