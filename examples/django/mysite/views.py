from uuid import UUID

from django.core.cache import cache
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.views.decorators.http import require_POST

from .tasks import count_primes


def home(request: HttpRequest) -> JsonResponse:
    request.session["visits"] = request.session.get("visits", 0) + 1
    return JsonResponse({"visits": request.session["visits"], "last_tick": cache.get("last_tick")})


@require_POST
def start_count(request: HttpRequest) -> JsonResponse:
    below = request.POST.get("below", "")
    if not (below.isdecimal() and len(below) <= 6):
        return JsonResponse({"error": "below must be a number of up to six digits"}, status=400)
    return JsonResponse({"result": f"/primes/{count_primes.delay(int(below)).id}"}, status=202)


def show_count(request: HttpRequest, task_id: UUID) -> JsonResponse:
    task = count_primes.AsyncResult(str(task_id))
    primes = task.result if task.successful() else None
    return JsonResponse({"state": task.state, "primes": primes})


urlpatterns = [
    path("", home),
    path("primes", start_count),
    path("primes/<uuid:task_id>", show_count),
]
