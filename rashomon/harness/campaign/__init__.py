"""Campaign files: loads them, fills in defaults and validates each case before anything is started."""
