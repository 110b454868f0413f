"""A `get_user` for `create_app` that admits staff users who are logged in to the Django admin."""

from types import SimpleNamespace

from django.conf import settings
from django.contrib import auth
from django.contrib.sessions.backends.db import SessionStore
from django.db import close_old_connections
from starlette.exceptions import HTTPException


def get_user(request):
    close_old_connections()  # Django only does this for requests that it handles.
    session = SessionStore(request.cookies.get(settings.SESSION_COOKIE_NAME))
    user = auth.get_user(SimpleNamespace(session=session))
    if not user.is_staff:
        raise HTTPException(303, headers={"Location": "/admin/login/?next=/settings/"})
    return user.get_username()
