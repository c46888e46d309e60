"""The table of the gallery after `drop_caption.py`."""

from django.db import models


class Upload(models.Model):
    file = models.FileField(upload_to="pictures")
