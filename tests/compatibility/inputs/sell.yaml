compose: tickets-compose.yaml
replicas: [api]
http:
  port: 8000
  recording: sell.har
