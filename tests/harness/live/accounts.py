"""Transfers between accounts, whose total is always 0."""

ACCOUNTS = [f"account:{number}" for number in range(8)]


def transfer(client, rng):
    """Move an amount, and count that in one hot key. Returns the count."""
    (source, target), amount = rng.sample(ACCOUNTS, 2), rng.randint(1, 9)
    return client.pipeline().incr("hot").decrby(source, amount).incrby(target, amount).execute()[0]


def total(client, rng=None):
    return sum(int(balance or 0) for balance in client.mget("hot", *ACCOUNTS)[1:])
