#!/bin/sh
# Creates the virtual environment from pyproject.toml, pinned by constraints.txt so that upstream releases cannot
# break it. The environment is updated when either file or TORCH changes, and recreated for another PYTHON.
#
#   PYTHON          interpreter, 3.15 or later (default: that of the existing environment; see python.sh)
#   TORCH           pip requirement or wheel path for PyTorch. The CPU build (0.2 GB) is preferred, because the
#                   default build pulls in 3 GB of CUDA libraries.
#   TORCH_BUILD     cuda to install the default build instead. An installed CUDA build is never replaced by a CPU build.
#   TORCH_INDEX     index of CPU builds, used if pip's own configuration provides none; empty to skip it
#   TESTBED_VENV    environment directory (default: .venv)
#   TESTBED_EXTRAS  extras to install in addition to those already installed (default: test; may be empty)
#
# With --defer-torch, PyTorch's bytecode is left to the next call without that option.
#
# Exit status: 0 on success, 1 if the installation failed, 2 if there is no suitable Python.
set -eu
step=environment
. "$(dirname "$0")/steps.sh"
cd "$(dirname "$0")/../.."

. testbed/setup/python.sh
TORCH_INDEX=${TORCH_INDEX-https://download.pytorch.org/whl/cpu}
TORCH=${TORCH:-torch==2.16.0}
STAMP=$VENV/wan-testbed.key
BASE=$VENV/wan-testbed.base
CONSTRAINTS=testbed/setup/constraints.txt
EXTRAS=${TESTBED_EXTRAS-test}
DEFERRED=$VENV/wan-testbed.deferred
option=${1:-}

# The key includes the directory, because scripts in a virtual environment contain absolute paths.
make_key() {
    base="$identity $version $(pwd)"
    key=$( (printf '%s\n' "$base" "$TORCH${TORCH_BUILD:+ $TORCH_BUILD}"; cat pyproject.toml "$CONSTRAINTS") | cksum | sed 's/[^0-9]/-/g')
}

# An environment is reused if it has the chosen interpreter, even if another tool created it, unless it has been moved
# or its interpreter has been upgraded to another minor version.
is_reusable() (
    chosen=$identity
    probe_python "$VENV/bin/python" && [ "$identity" = "$chosen" ] || return 1
    [ -e "$BASE" ] || return 0
    case $(cat "$BASE") in
        *" ${version%.*}."*" $(pwd)") return 0 ;;
        *) return 1 ;;
    esac
)

prepare_venv() {
    if is_reusable; then
        install_pip "$VENV" || report_missing_venv
    else
        log_info "creating $VENV with Python $version ($python)"
        [ "$rank" -ne 3 ] || log_info "the pinned packages may need the standard CPython $PINNED_VERSION"
        create_venv "$VENV"
    fi
    printf '%s\n' "$base" >"$BASE"
}

pip_install() {
    run_logged "$VENV/bin/python" -m pip install --quiet --no-compile -c "$CONSTRAINTS" --disable-pip-version-check "$@"
}

# install_cpu_torch REQUIREMENT: try the user's pip configuration, then PyTorch's index if it responds within seconds.
# Dependencies never come from that index, whose copies may lag behind the pinned versions.
install_cpu_torch() {
    ! pip_install "$1" || return 0
    [ -n "$TORCH_INDEX" ] || return 1
    run_logged "$VENV/bin/python" -m pip install --quiet --dry-run --no-deps --retries 0 --timeout 5 \
        --disable-pip-version-check --index-url "$TORCH_INDEX" "$1" || return 1
    pip_install --no-deps --index-url "$TORCH_INDEX" "$1" && pip_install "$1"
}

has_cuda_torch() {
    for library in "$VENV"/lib/python*/site-packages/torch/lib/libtorch_cuda.so; do [ -e "$library" ] || return 1; done
}

# A plain version matches any build, so ask for the +cpu version. macOS has no other build.
install_torch() {
    log_info "installing $TORCH"
    if has_cuda_torch; then
        TORCH_BUILD=cuda
    elif [ "${TORCH_BUILD:-}" = cuda ]; then    # a CPU build would satisfy the requirement
        run_logged "$VENV/bin/python" -m pip uninstall --quiet --yes torch || pip_failed "$TORCH"
    fi
    case ${TORCH_BUILD:-cpu}:$(uname -s):$TORCH in
        cpu:Linux:torch==*+*) ;;
        cpu:Linux:torch==*) ! install_cpu_torch "$TORCH+cpu" || return 0
            log_info "no CPU build is reachable; the default build may download 3 GB of CUDA libraries" ;;
    esac
    pip_install "$TORCH" || pip_failed "$TORCH"
}

pip_failed() {
    show_log
    fail 1 "pip could not install $1" "See the output above. To install offline, set PIP_FIND_LINKS to a" \
        "directory of wheels. To use a different PyTorch version, set TORCH='torch==2.x.y'."
}

# The stamp contains the key, followed by a line with the installed extras, such as "test,".
read_stamp() {
    old_key=
    old_extras=
    [ ! -e "$STAMP" ] || { read -r old_key && read -r old_extras; } <"$STAMP" || true
    old_extras=${old_extras%,}
}

# Set extras to the requested extras that are not installed yet, followed by the installed ones.
merge_extras() {
    extras=
    for extra in $(printf %s "$EXTRAS" | sed 's/,/ /g'); do
        case ",$old_extras,$extras" in
            *",$extra,"*) ;;
            *) extras=$extras$extra, ;;
        esac
    done
    extras=$extras$old_extras
    extras=${extras%,}
}

compile_bytecode() {
    if [ "$option" = --defer-torch ]; then
        : >"$DEFERRED"
        compile_packages "$VENV" 'torch|torchgen|sympy'
    else
        compile_packages "$VENV"
        rm -f "$DEFERRED"
    fi
}

case ${TORCH_BUILD:-cpu} in
    cpu | cuda) ;;
    *) fail 2 "unknown TORCH_BUILD '$TORCH_BUILD'" "Specify cpu or cuda: make setup TORCH_BUILD=cuda" ;;
esac
lock_directory .
choose_python    # after locking, because another set-up may have created the environment
make_key
read_stamp
merge_extras
if [ -x "$VENV/bin/testbed" ] && [ "$old_key" = "$key" ] && [ "$extras" = "$old_extras" ]; then
    if [ -e "$DEFERRED" ] && [ "$option" != --defer-torch ]; then
        compile_bytecode    # follows an experiment's result, so it reports no status
    else
        report_status "up to date"
    fi
    exit 0
fi
prepare_venv
printf '%s\n' incomplete "$old_extras," >"$STAMP"
install_torch
log_info "installing the project and its dependencies"
pip_install -e ".${extras:+[$extras]}" || pip_failed "the dependencies in pyproject.toml"
compile_bytecode
printf '%s\n' "$key" "$extras," >"$STAMP"
report_status installed
