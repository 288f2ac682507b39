import math

from celery import shared_task
from django.core.cache import cache
from django.utils import timezone


@shared_task
def count_primes(below: int) -> int:
    return sum(all(n % d for d in range(2, math.isqrt(n) + 1)) for n in range(2, below))


@shared_task(ignore_result=True)
def tick() -> None:
    cache.set("last_tick", timezone.now(), 60)
