"""The real autoscaler on a simulated cluster, with a launcher that behaves like a StatefulSet."""

from contextlib import nullcontext

from kvctl.client.admin.cluster import Admin
from kvctl.client.errors import Conflict, Refused, Unavailable
from kvctl.facts.autoscale import Limits
from kvctl.operate.launchers import CommandLauncher
from kvctl.operate.scaler import Scaler
from kvnode.protocol import messages as m


class SimAdmin(Admin):
    """A client's `admin`, which the network knows by `name`. `before` is shown each request first."""

    def __init__(self, world, name="operator"):
        self.world, self.name, self.admin = world, name, self
        self.before = lambda request: None
        self.via = "n1"

    def _exchange(self, node, request, ms):
        self.before(request)
        world, replies = self.world, []
        if world.serves(node):
            end = world.now_ms + ms
            world.clients.question(self.name.encode(), node, request, replies.append)
            world.run_until(lambda: replies or world.now_ms > end)
        return replies[0] if replies else Unavailable(f"{node} did not answer")

    def ask(self, kind, make, timeout=None):
        members = [member.id for member in self.world.ring.members]
        for node in sorted(members, key=lambda node: node != self.via):
            reply = self._exchange(node, make(self.world.clients.next_number(), 1_400), 1_500)
            if isinstance(reply, kind):
                self.via = node
                return reply
            if isinstance(reply, m.Failed):
                raise (Conflict if reply.error == m.Error.CONFLICT else Refused)(reply.message)
        raise reply

    def ask_each(self, make, nodes=None, timeout=0, outside=()):
        number = self.world.clients.next_number
        return {node: self._exchange(node, make(number(), node), 300) for node in nodes}


class StatefulSet(CommandLauncher):
    """Runs n1 to n`replicas`, and stops all others. Volumes stay, so a former member never starts."""

    def __init__(self, world):
        super().__init__(["scale", "{replicas}"])
        self.world, self.calls = world, []
        self.dead = set()
        self.after_call = lambda: None

    def _run(self, action, replicas, node, rack=""):
        self.calls.append((action, replicas, node))
        self.scale(replicas)
        self.after_call()

    def scale(self, replicas):
        world, pods = self.world, [f"n{i}" for i in range(1, replicas + 1)]
        for name, machine in world.nodes.items():
            if name not in pods:
                assert not world.ring.member(name), f"{replicas} replicas stop the member {name}"
                if machine.up:
                    machine.crash()
        for name in pods:
            if name not in world.nodes:
                world.add(name)
            elif not (world.node(name).up or name in self.dead | world.ring.former):
                world.restart(name)

    def kill(self, name):
        """The host of a pod dies."""
        self.dead.add(name)
        self.world.crash(name)


def autoscaler(pods, admin=None, **limits):
    """It shrinks to `least`, and replaces a member after 10 s."""
    world = pods.world
    usual = {"least": 3, "most": 9, "high_bytes": 10**9, "low_bytes": 10**8}
    limits = Limits(**(usual | {"cooldown_s": 2, "replace_after_s": 10} | limits))
    client = nullcontext(admin or SimAdmin(world))
    return Scaler(
        lambda: client, limits, pods, lambda: world.now_ms / 1000, lambda s: world.run(s * 1000)
    )


def members(world):
    return sorted(member.id for member in world.ring.members)


def drive(world, scaler, until):
    """Let an autoscaler work until something is true."""
    for _ in range(200):
        turn = scaler.turn()
        if until():
            return
        world.run(1_000)
    raise AssertionError(f"seed {world.seed}: {members(world)}, {turn}")
