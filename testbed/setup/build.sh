#!/bin/sh
# Sets up system packages, the virtual environment, datasets and the guest kernel. The CPU-bound kernel build runs in
# parallel with the downloads.
#   build.sh               everything, for the tests
#   build.sh --environment only the virtual environment
#   build.sh EXPERIMENT    only what EXPERIMENT needs; previews it on the sim engine while the kernel compiles
# Exit status: 0 on success, otherwise that of the failed step. With EXPERIMENT, a missing kernel is not an error,
# because `testbed run` falls back to the sim engine.
set -eu
cd "$(dirname "$0")/../.."
step=python
. testbed/setup/steps.sh
. testbed/setup/python.sh

# Seconds for which a preview may delay the emulated runs once the kernel is ready.
PREVIEW_TIMEOUT=60
experiment=${1:-}
kernel_pid=
preview_pid=

# The experiment cannot be parsed before the environment exists, so its engine is guessed. If the guess is wrong,
# `testbed run` builds the kernel.
should_build_kernel() {
    [ "$(uname -sm)" = "Linux x86_64" ] || return 1
    [ -z "$experiment" ] || ! grep -Eqs '^engine: *["'\'']?(sim|live)' "$experiment" || return 1
    ! "$python" -m testbed.engines.virtual.kernel --ready 2>/dev/null
}

# list_required KIND: print the packages, extras, datasets or bytecode that the experiment needs.
list_required() {
    printf '%s\n' "$requirements" | sed -n "s/^requires $1: *//p"
}

install_requirements() {
    requirements=$(.venv/bin/python -m testbed.setup.requirements "$experiment")
    packages=$(list_required packages) extras=$(list_required extras | tr ' ' ,) datasets=$(list_required datasets)
    # shellcheck disable=SC2086
    [ -z "$packages" ] || testbed/setup/packages.sh --optional $packages
    [ -z "$extras$(list_required bytecode)" ] || TESTBED_EXTRAS=$extras testbed/setup/environment.sh
    # shellcheck disable=SC2086
    [ -z "$datasets" ] || testbed/setup/data.sh $datasets
}

# Background jobs ignore Ctrl-C until they have started, so they are stopped explicitly.
stop_jobs() {
    for pid in $kernel_pid $preview_pid; do kill "$pid" 2>/dev/null || true; done
    wait
}

wait_for_preview() {
    deadline=$(($(date +%s) + PREVIEW_TIMEOUT))
    while kill -0 "$preview_pid" 2>/dev/null; do
        if [ "$(date +%s)" -ge "$deadline" ]; then
            (step=preview && log_info "stopped, so that the experiment can start")
            return
        fi
        sleep 0.2
    done
    preview_pid=
}

if [ -n "$experiment" ] && [ "$experiment" != --environment ] && [ ! -e "$experiment" ]; then
    echo "$experiment does not exist; set EXPERIMENT to a file such as experiments/default.yaml" >&2
    exit 2
fi
choose_python
if [ -t 1 ] && [ "${TERM:-dumb}" != dumb ] && [ -z "${TESTBED_PROGRESS:-}" ]; then
    finish_step
    exec "$python" -I testbed/setup/display.py testbed/setup/build.sh "$@"
fi
[ -e "$VENV/wan-testbed.key" ] || set_state environment planned
groups=
if [ "$rank" -eq 2 ] && ! "$VENV/bin/python" -c 'import pip' 2>/dev/null && ! find_uv >/dev/null; then
    groups=environment
fi
if [ "$experiment" = --environment ]; then
    [ -z "$groups" ] || testbed/setup/packages.sh --optional "$groups"
    testbed/setup/environment.sh
    exit
fi

build_kernel=
if should_build_kernel; then
    build_kernel=1
    set_state kernel planned
    [ -z "$experiment" ] || set_state preview planned
fi
if [ -z "$experiment" ]; then
    groups="network data kernel $groups"
    [ -e .venv/wan-testbed.data ] || set_state data planned
elif [ -n "$build_kernel" ]; then
    groups="kernel $groups"
fi
# shellcheck disable=SC2086
[ -z "$groups" ] || testbed/setup/packages.sh --optional $groups

trap 'stop_jobs; finish_step' EXIT
if [ -n "$build_kernel" ]; then
    nice -n 19 "$python" -m testbed.engines.virtual.kernel --lines \
        ${TESTBED_PROGRESS:+--state-file "$TESTBED_PROGRESS/kernel"} &
    kernel_pid=$!
fi
if [ -n "$experiment" ]; then
    TESTBED_EXTRAS=${TESTBED_EXTRAS:-} testbed/setup/environment.sh --defer-torch
    install_requirements
else
    testbed/setup/environment.sh
    [ -e .venv/wan-testbed.data ] || testbed/setup/data.sh
fi
[ -n "$kernel_pid" ] || exit 0

if [ -n "$experiment" ]; then
    if kill -0 "$kernel_pid" 2>/dev/null; then
        set_state preview running
        .venv/bin/python -m testbed.setup.preview "$experiment" &    # the emulated run reports any errors
        preview_pid=$!
    else
        set_state preview finished
    fi
    .venv/bin/testbed check "$experiment" >/dev/null    # fail before waiting for the kernel
fi
status=0
wait "$kernel_pid" || status=$?
kernel_pid=
[ -n "$experiment" ] || exit "$status"
[ -z "$preview_pid" ] || wait_for_preview
