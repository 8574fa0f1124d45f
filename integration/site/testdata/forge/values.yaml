# The accepted loss of files. Empty leaves it to the Namespace.
recover: 15m
