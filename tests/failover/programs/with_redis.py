from manual import client
from work import attempt, numbers

for number in numbers():
    attempt(lambda n: client.set(f"key:{n}", n), number)
