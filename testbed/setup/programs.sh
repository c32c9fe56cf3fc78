#!/bin/sh
# Installs Open MPI, mpi4py and Flower for experiments/programs/. Flower gets a separate environment, .venv/flower,
# because its dependencies conflict with the project's.
set -eu
cd "$(dirname "$0")/../.."
testbed/setup/packages.sh programs
step=programs
. testbed/setup/steps.sh
. testbed/setup/python.sh

FLOWER='flwr>=1.30,<2'
if [ -x .venv/flower/bin/flwr ] && .venv/bin/python -c 'import mpi4py' 2>/dev/null; then
    report_status "up to date"
    exit 0
fi
log_info "installing mpi4py and $FLOWER"
install() {
    .venv/bin/python -m pip install --quiet --disable-pip-version-check 'mpi4py>=4' &&
        "$PYTHON" -m venv .venv/flower &&
        .venv/flower/bin/python -m pip install --quiet --disable-pip-version-check "$FLOWER" scikit-learn
}
run_logged install || { show_log; fail 1 "pip could not install mpi4py and Flower" "See the output above."; }
report_status installed
