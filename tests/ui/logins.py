"""The login of an application that embeds the page."""

from starlette.exceptions import HTTPException
from starlette.requests import Request


def get_user(request: Request) -> str:
    """Return the login in the header `user`. Eva may only read."""
    user = request.headers.get("user", "")
    if user == "eva" and request.method == "POST":
        raise HTTPException(403, "eva may only read")
    return user
