"""The model `kafka`, with its algorithms and explanations."""

from __future__ import annotations

from rashomon.harness.checkers.models.kafka.model import Kafka, KafkaChecker

__all__ = ["Kafka", "KafkaChecker"]
