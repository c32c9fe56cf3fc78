# Selection of the interpreter, and creation of virtual environments. Source steps.sh first.
# shellcheck shell=sh

VENV=${TESTBED_VENV:-.venv}
# The version that constraints.txt pins packages for, as in .python-version.
MINOR=15
PINNED_VERSION=3.$MINOR
SYSTEM_PYTHON=/usr/bin/python3
DATA_HOME=${XDG_DATA_HOME:-${HOME:-}/.local/share}
CONDA_PYTHON_DIR=$DATA_HOME/wan-testbed/python

# This must also run on Python 2, so that the error can name the version.
PROBE='import os, sys, sysconfig
level = {"alpha": "a", "beta": "b", "candidate": "rc"}.get(sys.version_info[3])
print("%d.%d.%d" % sys.version_info[:3] + (level + str(sys.version_info[4]) if level else ""))
executable = getattr(sys, "_base_executable", sys.executable)
print(executable)
print(os.path.realpath(executable))
if sys.implementation.name != "cpython" or sysconfig.get_config_var("Py_GIL_DISABLED"):
    print("unusual")
try:
    import ensurepip
except ImportError:
    print("without-ensurepip")'

# probe_python COMMAND: describe an interpreter, and fail if it cannot be used. Sets these variables:
#   version     such as 3.15.0rc1
#   executable  its path; for a virtual environment, that of the base interpreter
#   identity    that path without symbolic links
#   rank        1 if it is supported, 2 if it also lacks ensurepip, 3 if the pinned packages may not support it
#   problem     why it cannot be used
probe_python() {
    probe=$("$1" -c "$PROBE" 2>/dev/null </dev/null) || true
    # shellcheck disable=SC2034
    { read -r version; read -r executable; read -r identity; } <<END || true
$probe
END
    executable=${executable:-$1}
    minor=${version#*.}
    minor=${minor%%.*}
    problem=
    case $version in
        [23].[0-9]*.[0-9]*) ;;
        *) problem="no Python at '$1'"; return 1 ;;
    esac
    if [ "${version%%.*}" -lt 3 ] || [ "$minor" -lt "$MINOR" ]; then
        problem="'$1' is Python $version, but $PINNED_VERSION or later is required"
        return 1
    fi
    case $version in
        *[a-z]*) problem="'$1' is Python $version, a pre-release, but a final release is required"; return 1 ;;
    esac
    case $probe in
        *unusual | *unusual?without-ensurepip) rank=3 ;;
        *without-ensurepip) rank=2 ;;
        *) rank=1 ;;
    esac
    [ "$minor" -le "$MINOR" ] || rank=3
}

# Print the path of uv, if it is installed. Its installer's directory may not be on PATH yet.
find_uv() {
    command -v uv || command -v "${HOME:-}/.local/bin/uv" || command -v "${HOME:-}/.cargo/bin/uv"
}

# Print the paths at which an interpreter may be installed, in order of preference. The system's comes first, because
# it does not depend on the shell's active environment.
list_candidates() (
    echo "$SYSTEM_PYTHON"
    IFS=:
    for directory in $PATH; do echo "$directory/python3"; done
    for directory in $PATH; do echo "$directory/python$PINNED_VERSION"; done
    [ -z "${CONDA_PREFIX:-}" ] || echo "$CONDA_PREFIX/bin/python3"
    [ -z "${CONDA_EXE:-}" ] || echo "${CONDA_EXE%/*}/python3"
    uv_directory=${UV_PYTHON_INSTALL_DIR:-$DATA_HOME/uv/python}
    printf '%s\n' "${PYENV_ROOT:-${HOME:-}/.pyenv}/versions/$PINNED_VERSION"*/bin/python3
    printf '%s\n' "$uv_directory/cpython-$PINNED_VERSION"*/bin/python3
    [ ! -e "$CONDA_PYTHON_DIR/wan-testbed.complete" ] || echo "$CONDA_PYTHON_DIR/bin/python3"
)

# Set best to the first installed interpreter of the best rank, and fail unless the pinned packages support it.
find_installed_python() {
    best=
    best_rank=4
    while read -r candidate; do
        if [ -x "$candidate" ] && probe_python "$candidate" && [ "$rank" -lt "$best_rank" ]; then
            best=$executable
            best_rank=$rank
            [ "$rank" -ne 1 ] || break
        fi
    done <<END
$(list_candidates)
END
    [ "$best_rank" -le 2 ]
}

install_with_uv() {
    log_info "installing Python $PINNED_VERSION with $1"
    run_logged env UV_PYTHON_INSTALL_BIN=0 "$1" python install "$PINNED_VERSION"
}

install_with_conda() {
    log_info "installing Python $PINNED_VERSION from conda-forge in $CONDA_PYTHON_DIR with $1"
    rm -rf "$CONDA_PYTHON_DIR"
    run_logged "$1" create --yes --quiet --prefix "$CONDA_PYTHON_DIR" --override-channels --channel conda-forge \
        "python=$PINNED_VERSION" && : >"$CONDA_PYTHON_DIR/wan-testbed.complete"
}

# try_installer FUNCTION PROGRAM: install Python with a program, unless it is missing or has already failed.
try_installer() {
    program=$(command -v "${2:-/}") && [ -f "$program" ] || return 1
    case $tried in *"<$program>"*) return 1 ;; esac
    tried="$tried<$program>"
    : >"${log:?}"
    ! { "$1" "$program" && find_installed_python; } || return 0
    show_log
    log_info "$program could not install Python"
    return 1
}

# Install an interpreter with the first tool that succeeds. The subshell holds the lock, because all checkouts share the
# installation. conda and mamba are often shell functions, whose programs are named by variables.
install_python() (
    tried=
    if mkdir -p "${CONDA_PYTHON_DIR%/*}" 2>/dev/null; then
        lock_directory "${CONDA_PYTHON_DIR%/*}"
    fi
    ! find_installed_python || return 0
    ! try_installer install_with_uv "$(find_uv)" || return 0
    for tool in micromamba "${MAMBA_EXE:-}" mamba "${CONDA_EXE:-}" conda; do
        ! try_installer install_with_conda "$tool" || return 0
    done
)

# Print a command that installs a suitable Python through uv. It needs neither pip nor, given curl or wget, root.
suggest_uv_command() {
    installer=https://astral.sh/uv/install.sh
    if uv=$(find_uv); then
        echo "$uv python install $PINNED_VERSION"
        return
    fi
    download="curl -LsSf $installer"
    if command -v curl >/dev/null; then
        :
    elif command -v wget >/dev/null; then
        download="wget -qO- $installer"
    elif command -v apt-get >/dev/null; then
        download="${as_root}apt-get update && ${as_root}apt-get install -y curl ca-certificates && $download"
    fi
    echo "$download | sh && ~/.local/bin/uv python install $PINNED_VERSION"
}

# refuse_python PROBLEM NEXT_STEP: explain how to get a suitable Python, and exit with 2.
refuse_python() {
    as_root="sudo "
    [ "$(id -u)" -ne 0 ] || as_root=
    fail 2 "$1" "Install Python with uv:" "    $(suggest_uv_command)" "$2" \
        "To use another interpreter: make setup PYTHON=/path/to/python"
}

# Set python to the base interpreter for the environment, and describe it as probe_python does. It is PYTHON, that of
# the existing environment, the best installed one or a newly installed one, in that order.
choose_python() {
    if [ -n "${PYTHON:-}" ]; then
        probe_python "$PYTHON" || refuse_python "$problem" "Then run make without PYTHON, which finds it."
    elif ! probe_python "$VENV/bin/python"; then
        if ! find_installed_python; then
            install_python || exit
            find_installed_python || true
        fi
        if [ -z "$best" ]; then
            probe_python python3 || true
            refuse_python "found no suitable Python: $problem" "Then repeat this command."
        fi
        probe_python "$best"
    fi
    python=${identity:-$executable}    # a link may be in a private directory, such as ~/.pyenv
}

# install_pip DIRECTORY: add pip to a virtual environment that lacks it, as those of uv do. Debian ships ensurepip in
# python3-venv, which needs root, so an existing pip or uv may install it instead.
install_pip() {
    "$1/bin/python" -c 'import pip' 2>/dev/null ||
        run_logged "$1/bin/python" -m ensurepip --default-pip ||
        run_logged "$python" -m pip --python "$1/bin/python" install --quiet pip ||
        { uv=$(find_uv) && run_logged "$uv" pip install --quiet --python "$1/bin/python" pip; }
}

# create_venv DIRECTORY: replace a directory with a virtual environment of the chosen interpreter.
create_venv() {
    rm -rf "$1"
    if ! run_logged "$python" -m venv --without-pip "$1" || ! install_pip "$1"; then
        rm -rf "$1"
        report_missing_venv
    fi
}

report_missing_venv() {
    show_log
    fail 1 "'$python' cannot create virtual environments with pip" \
        "Install python${version%.*}-venv as root, install uv, or specify another interpreter:" \
        "    make setup PYTHON=/path/to/python"
}

# compile_packages DIRECTORY: compile the bytecode of an environment, which guests need. pip would use one core, and
# include the packages' own tests. Like pip, ignore the files that are not valid in this Python version.
# A second argument, such as 'torch|sympy', names packages to omit.
compile_packages() {
    omitted='site-packages/(dask|matplotlib|networkx|numpy|os_ken|pandas|pyarrow|scipy|sklearn|sympy)/(.*/)?tests/'
    # The testbed imports none of these sources.
    omitted="$omitted|site-packages/(dask/dataframe|debugpy|mypy|mypyc)/"
    [ -z "${2:-}" ] || omitted="$omitted|site-packages/($2)/"
    # Worker processes need POSIX semaphores, which some containers lack.
    jobs=0
    "$1/bin/python" -c 'import multiprocessing; multiprocessing.Lock()' 2>/dev/null || jobs=1
    run_logged "$1/bin/python" -m compileall -qq -j "$jobs" -x "$omitted" "$1/lib" || true
}
