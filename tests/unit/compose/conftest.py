from raykube_home import home  # noqa: F401
