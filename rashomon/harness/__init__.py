"""The Jepsen-like test harness: clusters, clients, histories, checkers, reports, and the search in real systems."""
