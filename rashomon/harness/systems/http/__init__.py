"""The `http` section of a system description: requests, logins and flows."""
