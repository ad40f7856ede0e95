# Builds the replica image and the image of the embedded proxy server from shared stages:
#   docker build -t rashomon-replica .
#   docker build -t rashomon-toxiproxy --target proxy .
# BuildKit is not required. If no registry can be reached, scripts/build-images provides a base image and a directory
# wheelhouse/ with the packages. Without that directory, pip uses its index.
# Before a run, the harness compares the files in /app with their sources, so both images also contain this file.
ARG BASE_IMAGE=python:3.15-slim

FROM ${BASE_IMAGE} AS python
# Base images differ in the name of the interpreter, the location of packages, and whether pip may install there. A virtual
# environment hides these differences.
RUN python3 -m venv --without-pip /opt/venv && useradd --uid 10001 --user-group --no-create-home --shell /usr/sbin/nologin rashomon
ENV PATH=/opt/venv/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1
WORKDIR /app


# Implements Toxiproxy's API on Toxiproxy's port, for machines that cannot pull the real image.
FROM python AS proxy
COPY Dockerfile .
COPY rashomon/__init__.py rashomon/
COPY rashomon/faults/__init__.py rashomon/faults/
COPY rashomon/faults/proxy/ rashomon/faults/proxy/
COPY scripts/toxiproxy-cli /toxiproxy-cli
RUN chmod -R a+rX /app && chmod a+rx /toxiproxy-cli && python -m compileall -q .
USER rashomon
EXPOSE 8474
ENTRYPOINT ["python", "-m", "rashomon.faults.proxy"]
CMD ["--host", "0.0.0.0", "--port", "8474"]


FROM python AS replica
COPY rashomon/node/requirements.txt wheelhouse* /tmp/packages/
# pip runs from a temporary environment, because nothing is installed after the build.
RUN python3 -m venv /tmp/pip && \
    if ls /tmp/packages/*.whl >/dev/null 2>&1; then index="--no-index --find-links /tmp/packages"; fi && \
    /tmp/pip/bin/pip --python /opt/venv/bin/python install --no-cache-dir $index -r /tmp/packages/requirements.txt && \
    rm -rf /tmp/pip /tmp/packages
COPY Dockerfile .
COPY rashomon/__init__.py rashomon/
COPY rashomon/node/ rashomon/node/
# The root file system is read-only in the cluster, so compile the bytecode now instead of at every start. COPY keeps
# the permissions of the clone, where a restrictive umask may have made the files private.
RUN chmod -R a+rX /app && python -m compileall -q . && mkdir -p /data/code /shared && chown rashomon:rashomon /data /shared
# The harness copies a user's protocol to this directory.
ENV PYTHONPATH=/data/code
USER rashomon
VOLUME /data
EXPOSE 8000 8001
ENTRYPOINT ["python", "-m", "rashomon.node", "--host", "0.0.0.0", "--port", "8000", "--control-port", "8001", "--data", "/data"]
