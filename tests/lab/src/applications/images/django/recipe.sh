# A Django project with one application, `gallery`, which gunicorn serves.
# shellcheck shell=bash
user app 1000 /app
python_with_clients
files usr/bin/gunicorn usr/share/zoneinfo
# The translations are most of Django's files.
find usr/lib/python3/dist-packages/django -path '*/locale/*' -name '*.[mp]o' ! -path '*/en/*' -delete

install -D -t app/gallery lab/{count_votes,models,settings,urls}.py
install -D lab/create_uploads.py app/gallery/migrations/0001_create_uploads.py
touch app/gallery/{,migrations/}__init__.py
install -d -o 1000 -g 1000 app/media
# Without the compiled modules, each start takes several times as long.
chroot . /usr/bin/python3 -m compileall -qq /usr/lib/python3.11 /usr/lib/python3/dist-packages

# shellcheck disable=SC2034 # build.sh reads it.
CONFIG='{
    "Cmd": ["gunicorn", "--bind", "0.0.0.0:8000", "django.core.wsgi:get_wsgi_application()"],
    "Env": ["PATH=/usr/bin:/bin", "DJANGO_SETTINGS_MODULE=gallery.settings", "PYTHONUNBUFFERED=1"],
    "WorkingDir": "/app",
    "ExposedPorts": {"8000/tcp": {}},
    "User": "app"
}'
