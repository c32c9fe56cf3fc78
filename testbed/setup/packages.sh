#!/bin/sh
# Installs missing system packages. This is the only step that needs root, and only if a package is missing.
#   packages.sh [--optional] GROUP...    (default: network, data, kernel and environment)
#   network      network tools and Open vSwitch, for the tests, programs and the Mininet prompt
#   sdn          Open vSwitch only
#   data         Fashion-MNIST
#   kernel       the tools that build the guest kernel
#   environment  Python's venv module
#   programs     MPI, for experiments/programs/
#   containers   Docker, for the container tests
#   bootstrap    mmdebstrap, for the installation tests
#   qemu         QEMU and the tools that pack its initramfs, for the test on a distribution's kernel
#   capture      tshark, for the tests of --pcap
#   measure      OpenSSH, iperf3 and ping, for the tests of `testbed network measure`
#   slurm        Slurm and MUNGE, for the tests of --cluster slurm
#   browser      Chromium, for the tests of the report
#   latex        pdflatex, for the tests of `testbed report --paper`
# With --optional, a machine without apt or root is not an error: later steps name whatever they lack.
# Exit status: 0 on success, 1 if the installation failed, 2 if it cannot be attempted.
set -eu
step=packages
. "$(dirname "$0")/steps.sh"

optional=
[ "${1:-}" != --optional ] || { optional=1; shift; }

# give_up CODE MESSAGE [HINT...]: fail, or with --optional print the message and succeed.
give_up() {
    [ -n "$optional" ] || fail "$@"
    log_info "skipped ($2); continuing with what is installed"
    exit 0
}

# list_packages GROUP: print the packages in a group.
list_packages() {
    case $1 in
        # Mininet and the tools it calls
        network) echo mininet iproute2 iputils-ping iperf bridge-utils ethtool openvswitch-switch ;;
        data) echo dataset-fashion-mnist ;;
        sdn) echo openvswitch-switch ;;
        kernel) echo gcc libc6-dev make flex bison bc xz-utils patch ;;
        capture) echo tshark ;;
        measure) echo openssh-server openssh-client iperf3 iputils-ping ;;
        slurm) echo slurmctld slurmd slurm-client munge openssl iproute2 ;;
        bootstrap) echo mmdebstrap ;;
        qemu) echo qemu-system-x86 busybox-static kmod cpio ;;
        browser) command -v chromium >/dev/null || echo chromium ;;
        latex) command -v pdflatex >/dev/null || echo texlive-latex-base ;;
        environment) echo python3-venv ;;
        programs) command -v mpirun >/dev/null || echo openmpi-bin ;;
        # Docker may be installed from another source. mmdebstrap builds the base image if it cannot be pulled.
        # Debian 12's Compose is retired, so tests/containers/compose.py obtains a current one.
        containers)
            { command -v dockerd || docker info; } >/dev/null 2>&1 || echo docker.io
            command -v mmdebstrap >/dev/null || echo mmdebstrap ;;
        *) fail 2 "unknown package group '$1'" "The groups are listed at the top of $0." ;;
    esac
}

POLICY=/usr/sbin/policy-rc.d
APT_STATE=/var/lib/apt
NO_SSHD=/etc/ssh/sshd_not_to_be_run

find_missing() {
    # ${...} is expanded by dpkg-query
    # shellcheck disable=SC2016,SC2086
    installed=$(dpkg-query -W -f '${Package} ${db:Status-Status}\n' $PACKAGES 2>/dev/null || true)
    missing=
    for package in $PACKAGES; do
        printf '%s\n' "$installed" | grep -qx "$package installed" || missing="$missing $package"
    done
    missing=${missing# }
}

ask_password() {
    log_info "sudo is needed to install: $missing"
    run_interactive sudo -v
}

# Set $sudo to the prefix for privileged commands.
find_sudo() {
    sudo=
    [ "$(id -u)" -ne 0 ] || return 0
    if command -v sudo >/dev/null 2>&1 && { sudo -n true 2>/dev/null || { [ -t 0 ] && ask_password; }; }; then
        sudo=sudo
    else
        give_up 2 "no root access, and not installed: $missing" "As root, run" \
            "    apt-get update && apt-get install -y --no-install-recommends $missing" "and try again."
    fi
}

# Without systemd, the Open vSwitch package starts its daemons directly, which fails if the host kernel lacks the
# openvswitch module. Experiments start private daemons, so the system services are not needed.
inhibit_services() {
    [ ! -d /run/systemd/system ] && [ ! -e "$POLICY" ] || return 0
    trap '$sudo rm -f "$POLICY"; finish_step' EXIT
    # shellcheck disable=SC2016
    $sudo sh -c 'printf "#!/bin/sh\nexit 101\n" >"$1" && chmod 755 "$1"' sh "$POLICY"
}

# The tests start their own sshd in a guest. Installing it must not open this machine to logins, even after a reboot.
inhibit_sshd() {
    case " $missing " in *" openssh-server "*)
        $sudo mkdir -p "$(dirname "$NO_SSHD")"
        $sudo touch "$NO_SSHD"
        log_info "the ssh service stays off until you remove $NO_SSHD" ;;
    esac
}

# Wait for the dpkg lock, which unattended upgrades often hold on a freshly booted machine. Daemons that a
# package starts must not inherit the set-up lock.
apt_get() {
    # shellcheck disable=SC2086
    run_logged $sudo env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 \
        apt-get -q -y -o DPkg::Lock::Timeout=300 "$@" 9<&-
}

if ! command -v dpkg-query >/dev/null 2>&1 || ! command -v apt-get >/dev/null 2>&1; then
    give_up 2 "this system has no apt" "Only Debian and its derivatives can install system packages automatically."
fi
[ $# -gt 0 ] || set -- network data kernel environment
PACKAGES=
for group; do
    names=$(list_packages "$group") || exit 2
    PACKAGES="$PACKAGES $names"
done
find_missing
if [ -n "$missing" ] && [ -r "$APT_STATE" ]; then    # `apt-get update` does not wait for another one
    lock_directory "$APT_STATE"
    find_missing
fi
if [ -z "$missing" ]; then
    report_status "up to date"
    exit 0
fi
find_sudo
log_info "installing $missing"
inhibit_services
inhibit_sshd
# One broken repository is not fatal. If it was needed, the installation fails below.
apt_get update || log_info "apt-get update failed; continuing with the existing package lists"
# shellcheck disable=SC2086
if ! apt_get install --no-install-recommends $missing; then
    show_log
    give_up 1 "apt-get could not install: $missing" \
        "See the output above. On Ubuntu, missing packages are often in the 'universe' repository:" \
        "    sudo add-apt-repository universe" "Then try again."
fi
find_missing
[ -z "$missing" ] || give_up 1 "still not installed: $missing" "apt-get reported no error. Try: apt-get install $missing"
report_status installed
