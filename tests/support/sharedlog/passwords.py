"""Check that errors do not reveal the password of a shared log's URL."""


def assert_no_secret(error):
    while error is not None:
        assert "hunter" not in repr(error)
        error = error.__cause__ or error.__context__
