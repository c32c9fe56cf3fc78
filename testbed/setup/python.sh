# Sets PYTHON, unless it is already set, to the first interpreter of version 3.11 or later. The system Python is
# preferred, because it does not depend on the shell's active environment. On macOS and RHEL it is too old.

if [ -z "${PYTHON:-}" ]; then
    for PYTHON in /usr/bin/python3 python3 python3.13 python3.12 python3.11 python3; do
        ! "$PYTHON" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null || break
    done
fi
export PYTHON
