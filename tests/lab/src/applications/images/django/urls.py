"""The pages of the gallery. They name no column of an upload, which a release may change."""

import time

from django.conf import settings
from django.db import connection
from django.forms import modelform_factory
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.views.static import serve
from gallery.models import Upload

UploadForm = modelform_factory(Upload, fields="__all__")


def uploads(request: HttpRequest) -> JsonResponse:
    if request.method == "GET":
        return JsonResponse(list(Upload.objects.values()), safe=False)
    form = UploadForm(request.POST, request.FILES)
    if not form.is_valid():
        return JsonResponse(form.errors, status=400)
    return JsonResponse({"id": form.save().id}, status=201)


def front_page(request: HttpRequest) -> JsonResponse:
    return JsonResponse({"uploads": Upload.objects.count()})


def slow_page(request: HttpRequest) -> JsonResponse:
    time.sleep(25)
    return front_page(request)


def votes(request: HttpRequest) -> JsonResponse:
    with connection.cursor() as cursor:
        cursor.execute("SELECT number FROM votes")
        return JsonResponse([number for (number,) in cursor], safe=False)


def vote(request: HttpRequest, number: int) -> JsonResponse:
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO votes VALUES (%s)", [number])
    return JsonResponse({}, status=201)


urlpatterns = [
    path("", front_page),
    path("slow", slow_page),
    path("votes", votes),
    path("votes/<int:number>", vote),
    path("uploads", uploads),
    path("media/<path:path>", serve, {"document_root": settings.MEDIA_ROOT}),
]
