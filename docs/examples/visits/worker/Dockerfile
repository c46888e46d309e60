FROM postgres:15
COPY worker.sh /
CMD ["sh", "/worker.sh"]
