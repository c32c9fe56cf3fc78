# Ring of eight sites. Traffic between distant sites takes multiple hops.
#
# Synthetic: 100 Mbit/s and a one-way delay of 10 ms per link.

preset: ring
workers: 8
link: {bandwidth: 100 Mbit/s, delay: 10 ms}
lan: {bandwidth: 1 Gbit/s, delay: 50 us}
