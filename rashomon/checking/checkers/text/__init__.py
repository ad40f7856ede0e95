"""The wording of findings, and of the hints and remarks that accompany them."""
