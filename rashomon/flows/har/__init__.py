"""Reads recordings of HTTP traffic, and adapts their requests to a fresh instance of the application."""
