"""A simulated cluster whose messages a test can hold back, and deliver later."""


class HeldMessages:
    """`holds` is asked about each message that a node sends."""

    def __init__(self, world, monkeypatch):
        self.world = world
        self.holds = lambda to, message: False
        self.held = []
        for node in world.nodes.values():
            monkeypatch.setattr(node, "send", self._filtered(node.send))

    def _filtered(self, send):
        def filtered(sends):
            passed = []
            for to, messages in sends:
                self.held += [(send, to, each) for each in messages if self.holds(to, each)]
                if rest := [each for each in messages if not self.holds(to, each)]:
                    passed.append((to, rest))
            return send(passed)

        return filtered

    def deliver(self):
        self.holds = lambda to, message: False
        for send, to, message in self.held:
            send([(to, [message])])

    def counted(self, name):
        return self.world.node("n1").local.counters["transactions_" + name]
