"""Custom endpoints that list and change settings. Run with `uvicorn own_admin_page:app`.

Add your own authentication: anyone who can reach these endpoints can change settings.
"""

from contextlib import asynccontextmanager

from fastapi import Body, FastAPI, HTTPException, Request

from tars_settings import Fleet, PushError


@asynccontextmanager
async def lifespan(app):
    with Fleet() as fleet:
        yield {"fleet": fleet}


app = FastAPI(lifespan=lifespan)


@app.get("/settings/{service}")
def list_settings(request: Request, service: str):
    fleet = request.state.fleet
    values = {setting.info.key: setting.value for setting in fleet.settings(service)}
    return fleet.mask(service, values)


@app.put("/settings/{service}/{key}")
def change_setting(request: Request, service: str, key: str, text: str = Body(), reason: str = Body()):
    fleet = request.state.fleet
    try:
        result = fleet.push(service, fleet.parse(service, {key: text}), reason=reason)
    except PushError as error:
        raise HTTPException(422, str(error)) from None
    refused_by = [refusal.worker for refusal in result.refused]
    return {"used_by": result.applied, "refused_by": refused_by}
