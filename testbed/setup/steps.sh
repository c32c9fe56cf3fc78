# Timing, logging and error helpers for the setup scripts.
# Set `step` to the name of the step before sourcing this file.

log=$(mktemp "${TMPDIR:-/tmp}/wan-testbed-${step:?}.XXXXXX")
ticker=
start_time=$(date +%s)
trap 'stop_ticker; rm -f "$log"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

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

# run_logged COMMAND...: run a command with its output redirected to the log, printing a heartbeat every 15 s.
run_logged() {
    start_ticker
    status=0
    "$@" >>"$log" 2>&1 </dev/null || status=$?
    stop_ticker
    return "$status"
}

# The ticker exits if the script is killed. Its sleep is redirected so that it cannot keep an output pipe open.
start_ticker() {
    (
        waited=0
        while sleep 1 >/dev/null 2>&1 && kill -0 $$ 2>/dev/null; do
            waited=$((waited + 1))
            [ $((waited % 15)) -ne 0 ] || printf '%-12s ... %d s\n' "$step" "$waited"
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
