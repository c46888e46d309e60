"""The first migration."""

from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = (
        migrations.CreateModel(
            "Upload",
            [
                ("id", models.BigAutoField(primary_key=True)),
                ("file", models.FileField(upload_to="pictures")),
                ("caption", models.TextField()),
            ],
        ),
    )
