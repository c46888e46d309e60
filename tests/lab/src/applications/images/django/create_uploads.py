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
        # It has no model, because the releases replace all models.
        migrations.RunSQL("CREATE TABLE votes (number bigint PRIMARY KEY)"),
    )
