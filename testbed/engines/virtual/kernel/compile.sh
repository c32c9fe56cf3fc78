#!/bin/sh
# The kernel's compiler: GCC with precompiled headers, and with less optimisation for code that guests rarely execute.
# It takes GCC's arguments, and runs in the root of the source tree. A file that fails is compiled without either.
#
# With PRECOMPILE set, it first precompiles the header that its file uses.
set -f

for source; do :; done # the last argument
case " $* " in
    *" -D__KERNEL__ "*" -c -o "*".c ") ;;
    *) exec gcc "$@" ;;
esac

headers='linux/module.h linux/mm.h linux/fs.h linux/slab.h linux/uaccess.h linux/sched/signal.h linux/seq_file.h'
case $source in
    net/* | drivers/net/*)
        group=net
        headers="$headers linux/skbuff.h linux/netdevice.h linux/etherdevice.h net/sock.h net/ip.h net/ipv6.h"
        ;;
    drivers/* | fs/* | ipc/* | kernel/* | lib/* | mm/* | security/*) group=core ;;
    *) exec gcc "$@" ;;
esac

case $source in
    # These handle packets, although their directories are otherwise rarely executed.
    net/netfilter/core.c | drivers/net/*) level=-O2 ;;
    net/ipv6/* | net/ethtool/* | net/netlink/* | net/packet/* | */netfilter/*) level=-O1 ;;
    net/core/filter.c | net/*netlink*.c | net/*sysfs*.c | net/*diag.c | net/ipv4/igmp.c | net/ipv4/nexthop.c) level=-O1 ;;
    drivers/* | ipc/* | kernel/bpf/* | kernel/cgroup/* | kernel/printk/*) level=-O1 ;;
    fs/kernfs/* | fs/notify/* | fs/proc/* | fs/sysfs/* | fs/aio.c | fs/locks.c | fs/namespace.c) level=-O1 ;;
    *) level=-O2 ;;
esac
header=precompiled-$group$level.h

# Succeeds if the file defines a macro that could configure a later header. The two exceptions affect only logging.
configures_headers() {
    awk '/^#[ \t]*(define|undef)/ && !/pr_fmt|CREATE_TRACE_POINTS/ { defines = 1 }
         /^#[ \t]*include <(linux|net|asm)\// && defines { found = 1 }
         END { exit !found }' "$source"
}

# Kbuild's arguments contain no spaces, so lists of them are kept in strings.
compile_with_header() {
    flags=
    outputs=
    forced=
    names=$source.names.h
    : >"$names"
    while [ $# -gt 1 ]; do
        case $1 in
            -include) shift && forced="$forced $1" ;; # a precompiled header must come first, so it includes these
            -o) shift && outputs="$outputs -o $1" ;;
            -Wp,-M*) outputs="$outputs $1" ;;
            -DKBUILD_* | -D__KBUILD_*) # these differ between files, so as options they would invalidate the header
                macro=${1#-D}
                printf '#define %s %s\n' "${macro%%=*}" "${macro#*=}" >>"$names"
                ;;
            *) flags="$flags $1" ;;
        esac
        shift
    done
    # shellcheck disable=SC2086
    if [ -n "${PRECOMPILE:-}" ]; then
        printf '#include "%s"\n' $forced $headers >"$header"
        gcc $flags $level -x c-header -o "$header.tmp" "$header" && mv "$header.tmp" "$header.gch"
    fi
    # shellcheck disable=SC2086
    gcc -include "$header" -include "$names" $flags $level $outputs "$source"
}

if ! configures_headers; then
    compile_with_header "$@" 2>/dev/null
    status=$?
    # GCC exits with 1 for an error in the code. Retrying after a signal would make the kernel irreproducible.
    [ "$status" -eq 1 ] || exit "$status"
fi
exec gcc "$@"
