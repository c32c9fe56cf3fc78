"""The hosts engine: runs on the user's own machines, each of which executes the same command. Start with `session.py`.

On every host, an agent process serves the orders of rank 0:

agent.py      joins rank 0, and tests the connections to the other hosts
agent_run.py  forks the host's nodes for one run
node.py       what a node needs on a real host: sample counts in its messages, and a key on its connections
uploads.py    sends records and models to rank 0

With `TESTBED_TLS`, `tls.py` authenticates every connection, and `tls_stream.py` encrypts those between nodes.

Rank 0 is also the usual runner, whose engine consists of:

coordinator.py  the connections to the agents
roll_call.py    the checks before training, with network_match.py
upload_plan.py  the number and the size of the models that the workers keep
engine.py       the stages of a run
models.py       the models to evaluate
results.py      the tables, and what was observed about the hosts
"""
