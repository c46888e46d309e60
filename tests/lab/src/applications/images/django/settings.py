"""The settings of the project, which takes its database from the environment."""

import os

SECRET_KEY = "example"
ALLOWED_HOSTS = ["*"]
INSTALLED_APPS = ["gallery"]
ROOT_URLCONF = "gallery.urls"
MEDIA_ROOT = "/app/media"
MEDIA_URL = "/media/"
TIME_ZONE = "UTC"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": os.environ["POSTGRES_HOST"],
        "NAME": os.environ["POSTGRES_DB"],
        "USER": os.environ["POSTGRES_USER"],
        "PASSWORD": os.environ["POSTGRES_PASSWORD"],
    }
}

# Without DEBUG, Django would only mail its errors.
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"]},
}
