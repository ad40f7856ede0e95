"""A client for RabbitMQ's quorum queues, for runs without faults. After a fault, a message may be delivered twice."""

from __future__ import annotations

import json
from typing import Any

import pika


class RabbitMq:
    def connect(self, host: str, timeout: float) -> None:
        self.connection = pika.BlockingConnection(pika.ConnectionParameters(host, stack_timeout=timeout))
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()

    def enqueue(self, key: str, value: Any) -> None:
        self.declare(key)
        self.channel.basic_publish("", key, json.dumps(value), mandatory=True)

    def dequeue(self, key: str) -> Any:
        self.declare(key)
        _, _, body = self.channel.basic_get(key, auto_ack=True)
        return None if body is None else json.loads(body)

    def declare(self, key: str) -> None:
        self.channel.queue_declare(key, durable=True, arguments={"x-queue-type": "quorum"})

    def close(self) -> None:
        self.connection.close()
