#!/bin/sh
# Installs Open MPI, mpi4py and Flower for experiments/programs/. Flower gets a separate environment, .venv/flower,
# because its dependencies conflict with the project's.
set -eu
cd "$(dirname "$0")/../.."
testbed/setup/packages.sh programs
step=programs
. testbed/setup/steps.sh
. testbed/setup/python.sh

FLOWER='flwr>=1.42,<2'
STAMP=.venv/flower/wan-testbed.key

lock_directory .
if [ "$(cat "$STAMP" 2>/dev/null)" = "$FLOWER" ] && .venv/bin/python -c 'import mpi4py' 2>/dev/null; then
    report_status "up to date"
    exit 0
fi

# install_packages DIRECTORY REQUIREMENT...
install_packages() {
    directory=$1
    shift
    if ! run_logged "$directory/bin/python" -m pip install --quiet --no-compile --disable-pip-version-check "$@"; then
        show_log
        fail 1 "pip could not install $*" "See the output above."
    fi
    compile_packages "$directory"
}

choose_python
log_info "installing mpi4py and $FLOWER"
install_pip .venv || report_missing_venv
install_packages .venv 'mpi4py>=4.1'
create_venv .venv/flower
install_packages .venv/flower "$FLOWER" scikit-learn
printf '%s\n' "$FLOWER" >"$STAMP"
report_status installed
