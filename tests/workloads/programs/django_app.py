"""Django's page cache, on Redis and on memcached: each page of 50 KB is rendered once."""

import os
import secrets

import django
from django.conf import settings
from django.http import HttpResponse
from django.test import Client
from django.urls import path
from django.views.decorators.cache import cache_page

BACKENDS = "django.core.cache.backends"
CACHES = {
    "default": {
        "BACKEND": f"{BACKENDS}.redis.RedisCache",
        "LOCATION": os.environ["REDIS_URL"] + "/15",
    },
    "memcached": {
        "BACKEND": f"{BACKENDS}.memcached.PyMemcacheCache",
        "LOCATION": os.environ["MEMCACHED"],
    },
}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["testserver"], CACHES=CACHES)
django.setup()


def page(request, number):
    return HttpResponse(secrets.token_hex(25_000))


urlpatterns = [path(f"{name}/<int:number>", cache_page(600, cache=name)(page)) for name in CACHES]

for url in [f"/{name}/{number}" for name in CACHES for number in range(400)]:
    first, second = Client().get(url), Client().get(url)
    assert first.status_code == 200 and second.content == first.content
