# The experiments of sim_error.py, by name.
readme:
  network:
    sites:
      oslo:
        hosts: [server, w1, w2]
      lima:
        hosts: [w3, w4]
    links:
    - between: [oslo, lima]
      bandwidth: 20 Mbit/s
      rtt: 210 ms
    server: server
  workload: {parameters: 100k, precision: fp32}
  compute: {step: 20 ms}
  algorithms: [fedavg]
far-small:
  network:
    preset: star
    workers: 3
    links: {bandwidth: 1 Gbit/s, rtt: 150 ms}
  workload: {parameters: 100k, precision: fp32}
  compute: {step: 250 ms}
  algorithms: [ssgd]
far-busy:
  network:
    preset: star
    workers: 3
    links: {bandwidth: 1 Gbit/s, rtt: 200 ms}
  workload: {parameters: 250k, precision: fp32}
  compute: {step: 1 s}
  algorithms: [ssgd]
far-quick:
  network:
    preset: star
    workers: 3
    links: {bandwidth: 500 Mbit/s, rtt: 250 ms}
  workload: {parameters: 200k, precision: fp32}
  compute: {step: 100 ms}
  algorithms: [ssgd]
regions-ring:
  network:
    use: aws13
    bandwidth: 1 Gbit/s
    workers: {virginia: 1, frankfurt: 1, tokyo: 1}
  workload: {parameters: 1M, precision: fp32}
  compute: {step: 500 ms}
  algorithms: [allreduce]
regions-server:
  network:
    use: aws13
    bandwidth: 1 Gbit/s
    workers: {virginia: 1, frankfurt: 1, tokyo: 1}
  workload: {parameters: 11M, precision: fp32}
  compute: {step: 200 ms}
  algorithms: [fedavg]
aws4:
  network: aws4
  workload: {parameters: 100k, precision: fp32}
  compute: {step: 300 ms}
  algorithms: [ssgd]
homes:
  network:
    preset: star
    workers: 4
    links:
      bandwidth: 100 Mbit/s
      rtt: 30 ms
      up: {bandwidth: 20 Mbit/s}
  workload: {parameters: 1M, precision: fp32}
  compute: {step: 50 ms}
  algorithms: [fedavg]
two-sites:
  network:
    preset: two-racks
    workers: 8
    link: {bandwidth: 100 Mbit/s, rtt: 80 ms}
  workload: {parameters: 750k, precision: fp32}
  compute: {step: 50 ms}
  algorithms: [ssgd]
lan:
  network:
    preset: two-racks
    workers: 4
    link: {bandwidth: 1 Gbit/s, rtt: 1 ms}
  workload: {parameters: 1M, precision: fp32}
  compute: {step: 20 ms}
  algorithms: [allreduce]
loss:
  network:
    preset: star
    workers: 3
    links: {bandwidth: 50 Mbit/s, rtt: 60 ms, loss: 0.1%}
  workload: {parameters: 500k, precision: fp32}
  compute: {step: 50 ms}
  algorithms: [fedavg]
mobile:
  network:
    preset: star
    workers: 3
    links: {bandwidth: 10 Mbit/s, rtt: 80 ms, loss: 1%}
  workload: {parameters: 100k, precision: fp32}
  compute: {step: 50 ms}
  algorithms: [fedavg]
shallow:
  network:
    preset: two-racks
    workers: 4
    link: {bandwidth: 200 Mbit/s, rtt: 50 ms, queue: 100 kB}
  workload: {parameters: 2M, precision: fp32}
  compute: {step: 100 ms}
  algorithms: [allreduce]
