# Eight workers on three servers. A transfer within a server is at least four times as fast as one between servers.

source: synthetic

sites:
  a: {hosts: [w1, w2, w3], lan: {bandwidth: 4 Gbit/s, delay: 50 us}}
  b: {hosts: [w4, w5, w6], lan: {bandwidth: 4 Gbit/s, delay: 50 us}}
  c: {hosts: [w7, w8], lan: {bandwidth: 4 Gbit/s, delay: 50 us}}

routes: fewest-links    # traffic takes the direct link, even if it is slow
links:
  - {between: [a, b], bandwidth: 1 Gbit/s, rtt: 1 ms}
  - {between: [a, c], bandwidth: 1 Gbit/s, rtt: 1 ms}
  - {between: [b, c], bandwidth: 1 Gbit/s, rtt: 1 ms}
