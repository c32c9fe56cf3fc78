# Do more local steps per round help? Flower's FedAvg implementation with one client at each of four sites.
network:
  preset: star
  links:
    - {bandwidth: 50 Mbit/s, rtt: 20 ms}
    - {bandwidth: 20 Mbit/s, rtt: 40 ms}
    - {bandwidth: 20 Mbit/s, rtt: 60 ms}
    - {bandwidth: 10 Mbit/s, rtt: 80 ms}
  workers: 4
programs:
  flower-2-steps:
    - &server
      run: flower-superlink --insecure --host 0.0.0.0 --disable-runtime-dependency-installation
      on: server
      service: true
    - &clients
      run: flower-supernode --insecure --superlink server:8000 --node-config "part={rank} parts={world}"
      after: 5 s
      service: true
    - {run: sh run_flower.sh 2, on: server, after: 5 s}
  flower-20-steps:
    - *server
    - *clients
    - {run: sh run_flower.sh 20, on: server, after: 5 s}
horizon: {time: 60 s, target: 90 %}
