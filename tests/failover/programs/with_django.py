import os

from django.core.cache import cache
from work import attempt, numbers

os.environ["DJANGO_SETTINGS_MODULE"] = "manual"
for number in numbers():
    attempt(lambda n: cache.set(f"key:{n}", n), number)
