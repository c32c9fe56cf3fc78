#!/bin/sh
# Sets up the virtual environment, the datasets and the guest kernel. The CPU-bound kernel build runs in parallel
# with the downloads.
# Usage: build.sh [EXPERIMENT]    (runs EXPERIMENT on the sim engine while the kernel compiles)
# Exit status: 0 on success, otherwise that of the failed step.
set -eu
cd "$(dirname "$0")/../.."
PYTHON=${PYTHON:-/usr/bin/python3}

setup_python() {
    testbed/setup/environment.sh
    [ -e .venv/wan-testbed.data ] || testbed/setup/data.sh
}

if "$PYTHON" -m testbed.engines.virtual.kernel --ready 2>/dev/null; then
    setup_python
    exit
fi
nice -n 19 "$PYTHON" -m testbed.engines.virtual.kernel --lines &
kernel_pid=$!
trap 'kill "$kernel_pid" 2>/dev/null || true' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
setup_python
[ $# -eq 0 ] || .venv/bin/testbed check "$1" >/dev/null    # fail before waiting for the kernel
if [ $# -gt 0 ] && kill -0 "$kernel_pid" 2>/dev/null; then
    printf '%-12s %s\n' simulation "running $1 on the sim engine while the guest kernel compiles"
    .venv/bin/testbed run "$1" --engine sim || true    # the emulated run reports any errors
fi
wait "$kernel_pid"
trap - EXIT
