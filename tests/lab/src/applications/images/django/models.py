"""The table of the gallery."""

from django.db import models


class Upload(models.Model):
    file = models.FileField(upload_to="pictures")
    caption = models.TextField()
