"""Downloads that need no root. Only the standard library is used, because set-up builds the kernel while pip runs."""
