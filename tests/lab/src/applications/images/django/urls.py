"""The pages of the gallery. They name no column, so a release changes only the model."""

from django.conf import settings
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


urlpatterns = [
    path("uploads", uploads),
    path("media/<path:path>", serve, {"document_root": settings.MEDIA_ROOT}),
]
