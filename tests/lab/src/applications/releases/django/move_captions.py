"""A migration without a transaction, which fails after it has moved the captions."""

from django.db import migrations, models


class Migration(migrations.Migration):
    atomic = False
    dependencies = (("gallery", "0001_create_uploads"),)
    operations = (
        migrations.AddField("upload", "summary", models.TextField(null=True)),
        migrations.RunSQL("UPDATE gallery_upload SET summary = caption, caption = ''"),
        # The captions are all empty by now.
        migrations.AlterField("upload", "caption", models.TextField(unique=True)),
    )
