# Nothing is said. The definitions are left out here as in all of these: they are compared with the types elsewhere.
crds: {install: false}
