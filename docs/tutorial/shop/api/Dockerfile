ARG PYTHON_IMAGE=python:3.15-slim
FROM ${PYTHON_IMAGE}
# The substitute image that is built without a registry has these packages already.
RUN python3 -c "import flask, psycopg2, redis, waitress" 2>/dev/null || \
    pip install --no-cache-dir "flask==3.*" "psycopg2-binary==2.9.*" "redis==8.*" "waitress==3.*"
COPY shop.py worker.py index.html /app/
EXPOSE 8000
CMD ["python3", "/app/shop.py"]
