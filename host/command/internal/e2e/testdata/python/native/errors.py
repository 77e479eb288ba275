def error(function, *arguments, **named):
    try:
        function(*arguments, **named)
    except Exception as e:
        return f"{type(e).__name__}: {e}"
    raise AssertionError(f"{function} has raised no error")
