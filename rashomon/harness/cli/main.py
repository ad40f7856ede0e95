"""The entry point of versions up to 0.5.0, which the `rashomon` script of an editable installation may still import."""

from pkgutil import resolve_name

main = resolve_name("rashomon.cli.main:main")

if __name__ == "__main__":
    main()
