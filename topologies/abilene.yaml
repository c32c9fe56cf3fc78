# Abilene, the US research backbone until 2007: eleven cities and fourteen links.
#
# Any of topohub's 700 networks can be used in the same way, including directly in an experiment:
#
#   network: {topohub: sndlib/polska, bandwidth: 1 Gbit/s, workers: 8}
#
# Delays are derived from link lengths at 4.9 us per km. The bandwidth is 1% of the real 10 Gbit/s.
#
# Source: the Internet Topology Zoo (topology-zoo.org), via the topohub package (MIT licence).

topohub: topozoo/Abilene
source: Internet Topology Zoo, topohub (MIT)
bandwidth: 100 Mbit/s
lan: {bandwidth: 1 Gbit/s, delay: 50 us}
