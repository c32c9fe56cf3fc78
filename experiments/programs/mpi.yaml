# Which Open MPI all-reduce algorithm performs best on a WAN?
network:
  preset: star
  links:
    - {bandwidth: 50 Mbit/s, rtt: 20 ms}
    - {bandwidth: 20 Mbit/s, rtt: 40 ms}
    - {bandwidth: 20 Mbit/s, rtt: 60 ms}
    - {bandwidth: 10 Mbit/s, rtt: 80 ms}
  workers: 4
programs:
  linear: mpirun -n 4 --map-by node --mca coll_tuned_use_dynamic_rules 1 --mca coll_tuned_allreduce_algorithm 1 python reduce.py
  doubling: mpirun -n 4 --map-by node --mca coll_tuned_use_dynamic_rules 1 --mca coll_tuned_allreduce_algorithm 3 python reduce.py
  ring: mpirun -n 4 --map-by node --mca coll_tuned_use_dynamic_rules 1 --mca coll_tuned_allreduce_algorithm 4 python reduce.py
horizon: {time: 15 s, target: 90 %}
