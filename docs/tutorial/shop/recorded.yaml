compose: docker-compose.yml
replicas: [api]   # the services that clients talk to
http:
  port: 8000
  recording: shop.har
