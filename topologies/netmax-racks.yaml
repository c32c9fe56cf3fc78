# Shared cluster modelled on the NetMax paper: four fully connected racks. Every five minutes, a new one of the six
# links becomes 2 to 100 times slower. The run's seed determines the link and the factor.
#
# Source: Zhou et al., "Communication-efficient Decentralized Machine Learning over Heterogeneous Networks", ICDE 2021
# (arXiv 2009.05766), for the slowdown model. The racks and bandwidths are synthetic.

source: based on NetMax (arXiv 2009.05766)

sites:
  rack-a: {hosts: [server, w1, w2], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}
  rack-b: {hosts: [w3, w4], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}
  rack-c: {hosts: [w5, w6], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}
  rack-d: {hosts: [w7, w8], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}

routes: fewest-links    # do not route around the slow link
links:
  - {between: [rack-a, rack-b], bandwidth: 1 Gbit/s, delay: 250 us}
  - {between: [rack-a, rack-c], bandwidth: 1 Gbit/s, delay: 250 us}
  - {between: [rack-a, rack-d], bandwidth: 1 Gbit/s, delay: 250 us}
  - {between: [rack-b, rack-c], bandwidth: 1 Gbit/s, delay: 250 us}
  - {between: [rack-b, rack-d], bandwidth: 1 Gbit/s, delay: 250 us}
  - {between: [rack-c, rack-d], bandwidth: 1 Gbit/s, delay: 250 us}

events:
  - {every: 5 min, slowdown: [2, 100]}

server: server
