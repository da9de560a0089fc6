"""Stands in for the module `ssl`, which Python lacks on WASI. pg8000 imports these names, and uses them only for TLS."""

import sys


class SSLObject: ...


class SSLSocket: ...


sys.modules["ssl"] = sys.modules[__name__]
