#!/bin/sh
# Creates the virtual environment from pyproject.toml, pinned by constraints.txt so that upstream releases cannot
# break it. The environment is updated or recreated when either file, PYTHON or TORCH changes.
#
#   PYTHON          interpreter, 3.11 or later (default: the system Python)
#   TORCH           pip requirement or wheel path for PyTorch. The CPU build (0.2 GB) is preferred, because the
#                   default build pulls in 3 GB of CUDA libraries. To make it available, point PIP_EXTRA_INDEX_URL
#                   at PyTorch's CPU index, or PIP_FIND_LINKS at a directory that contains the wheel.
#   TESTBED_VENV    environment directory (default: .venv)
#   TESTBED_EXTRAS  extras to install in addition to those already installed (default: test)
#
# Exit status: 0 on success, 1 if the installation failed, 2 if there is no suitable Python.
set -eu
step=environment
. "$(dirname "$0")/steps.sh"
cd "$(dirname "$0")/../.."

PYTHON=${PYTHON:-/usr/bin/python3}
TORCH=${TORCH:-torch==2.13.0}
VENV=${TESTBED_VENV:-.venv}
STAMP=$VENV/wan-testbed.key
CONSTRAINTS=testbed/setup/constraints.txt
EXTRAS=${TESTBED_EXTRAS:-test}

check_python() {
    version=$("$PYTHON" -c 'import sys; print("%d.%d.%d" % sys.version_info[:3])' 2>/dev/null) ||
        fail 2 "no Python at '$PYTHON'" "Specify Python 3.11 or later: make setup PYTHON=python3.12"
    "$PYTHON" -c 'import sys; sys.exit(sys.version_info < (3, 11))' ||
        fail 2 "'$PYTHON' is Python $version, but 3.11 or later is required" \
            "Specify a newer interpreter: make setup PYTHON=python3.12"
}

# The key includes the directory, because scripts in a virtual environment contain absolute paths.
make_key() {
    base="$PYTHON $version $(pwd)"
    key=$( (printf '%s\n' "$base" "$TORCH"; cat pyproject.toml "$CONSTRAINTS") | sha256sum | cut -c 1-16)
}

create_venv() {
    log_info "creating $VENV with Python $version"
    rm -rf "$VENV"
    if ! run_logged "$PYTHON" -m venv "$VENV"; then
        show_log
        rm -rf "$VENV"
        fail 1 "'$PYTHON' cannot create virtual environments" \
            "The system Python needs python3-venv, which make setup installs. Other interpreters need venv and pip."
    fi
    printf '%s\n' "$base" >"$VENV/wan-testbed.base"
}

pip_install() {
    run_logged "$VENV/bin/python" -m pip install --quiet -c "$CONSTRAINTS" --disable-pip-version-check "$@"
}

# A plain version matches any build, so try the +cpu version first.
install_torch() {
    log_info "installing $TORCH"
    case $TORCH in
        torch==*+*) ;;
        torch==*) ! pip_install "$TORCH+cpu" || return 0
            log_info "no CPU build found; the default build may download 3 GB of CUDA libraries"
            log_info "(to avoid this, set PIP_EXTRA_INDEX_URL or PIP_FIND_LINKS; see testbed/setup/environment.sh)" ;;
    esac
    pip_install "$TORCH" || pip_failed "$TORCH"
}

pip_failed() {
    show_log
    fail 1 "pip could not install $1" "See the output above. To install offline, set PIP_FIND_LINKS to a" \
        "directory of wheels. To use a different PyTorch version, set TORCH='torch==2.x.y'."
}

# The stamp contains the key, followed by a line with the installed extras, such as "test,".
is_complete() {
    [ -x "$VENV/bin/testbed" ] && { read -r old_key && read -r extras; } <"$STAMP" && [ "$old_key" = "$key" ] || return 1
    for extra in $(printf %s "$EXTRAS" | sed 's/,/ /g'); do
        case ",$extras" in *",$extra,"*) ;; *) EXTRAS=$EXTRAS,${extras%,}; return 1 ;; esac
    done
}

check_python
make_key
if [ -e "$STAMP" ] && is_complete; then
    report_status "up to date"
    exit 0
fi
rm -f "$STAMP"    # an interrupted installation must not look complete
[ "$(cat "$VENV/wan-testbed.base" 2>/dev/null)" = "$base" ] || create_venv
install_torch
log_info "installing the project and its dependencies"
pip_install -e ".[$EXTRAS]" || pip_failed "the dependencies in pyproject.toml"
printf '%s\n' "$key" "$EXTRAS," >"$STAMP"
report_status installed
