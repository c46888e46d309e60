# Each stage is a release that damages the site's data.

FROM gallery:1 AS drops-column
COPY --chown=1000 models_without_caption.py /app/gallery/models.py
COPY --chown=1000 drop_caption.py /app/gallery/migrations/0002_drop_caption.py

FROM gallery:1 AS fails-halfway
COPY --chown=1000 move_captions.py /app/gallery/migrations/0002_move_captions.py

FROM gallery:1 AS converts-files
COPY --chown=1000 compress_media.sh /app/
CMD ["sh", "/app/compress_media.sh"]
