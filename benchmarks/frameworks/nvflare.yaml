# An NVFlare server and two clients with TLS, and a FedAvg job. Run local_address.py first.
network: {preset: star, workers: 2, links: {bandwidth: 20 Mbit/s, rtt: 0 ms}}
compute: {step: 100 ms}
programs:
  - {run: rm -rf workspace; nvflare provision -p nvflare_project.yml, on: server}
  - {run: bash workspace/wan/prod_00/server/startup/sub_start.sh --once, on: server, after: 10 s, service: true}
  - {run: "bash workspace/wan/prod_00/{host}/startup/sub_start.sh --once", after: 5 s, service: true}
  - {run: python nvflare_job.py, on: server, after: 10 s}
