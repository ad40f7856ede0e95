"""The one definition of a secret. Everything that Rashomon prints or stores passes through this package."""
