ARG PYTHON_IMAGE=python:3.15-slim
FROM ${PYTHON_IMAGE}
# The substitute image that `make images` builds without a registry has Flask already.
RUN python3 -c "import flask" 2>/dev/null || pip install --no-cache-dir "flask==3.*"
COPY client.py /usr/local/bin/kv
COPY store.py /app/
USER root
VOLUME /data
EXPOSE 8000
ENTRYPOINT ["python3", "/app/store.py"]
