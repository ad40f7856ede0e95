"""`python -m rashomon`: the same as the command `rashomon`."""

from rashomon.cli.main import main

if __name__ == "__main__":
    main()
