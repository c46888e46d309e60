"""A migration that succeeds, and loses the captions."""

from django.db import migrations


class Migration(migrations.Migration):
    dependencies = (("gallery", "0001_create_uploads"),)
    operations = (migrations.RemoveField("upload", "caption"),)
