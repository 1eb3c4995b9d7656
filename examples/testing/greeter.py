import kopf


@kopf.on.create("example.com", "v1", "greetings")
def answer(patch, **_):
    patch.status["answer"] = "Hello"
