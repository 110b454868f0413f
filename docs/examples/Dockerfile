# Dockerfile
FROM python:3.15-slim
COPY tars-settings /src/tars-settings
RUN pip install --no-cache-dir /src/tars-settings
RUN install -d -o 12345 /state
COPY worker.py /app/
STOPSIGNAL SIGINT
CMD ["python", "-u", "/app/worker.py"]
