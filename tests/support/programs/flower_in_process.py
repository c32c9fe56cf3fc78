"""Run the learning benchmark's Flower app without a network. Runs in Flower's environment, with the app on its path."""

from types import SimpleNamespace

import federation
import task
from flwr.supercore.task_identity import TaskIdentity

TaskIdentity.run_id = TaskIdentity.node_id = TaskIdentity.task_id = 1  # Flower creates messages only within a task


class Grid:
    def get_node_ids(self):
        return list(range(1, task.SITES + 1))

    def push_messages(self, messages):
        self.messages = sorted(messages, key=lambda message: message.metadata.dst_node_id)
        for message in self.messages:
            vars(message.metadata)["_message_id"] = str(message.metadata.dst_node_id)  # as a SuperLink assigns one
        return [message.metadata.message_id for message in self.messages]

    def pull_messages(self, message_ids):
        for message in self.messages:
            context = SimpleNamespace(node_config={"site": message.metadata.dst_node_id - 1})
            yield federation.train(message, context)


federation.STEP_TIME = 0
federation.main(Grid(), None)
