"""Checks a recorded push request with independent libraries. Uses no network.

Usage: verify.py vapid|fcm JSON
"""

import json
import re
import sys
import time
from pathlib import Path
from urllib.parse import parse_qsl


def require(condition, problem):
    if not condition:
        sys.exit(problem)


def vapid(authorization, origin, key_file):
    from py_vapid import Vapid02
    from py_vapid.utils import b64urldecode

    require(Vapid02.verify(authorization), "invalid signature")
    claims = json.loads(b64urldecode(authorization.split(".")[1].encode()))
    require(claims["aud"] == origin, "wrong audience")
    require(0 < claims["exp"] - time.time() <= 86400, "expiry not within 24 hours")
    # Signing validates the claims, and yields the public key as py-vapid encodes it.
    theirs = Vapid02(load_key(Path(key_file).read_bytes())).sign(claims)["Authorization"]
    require(theirs.split(",k=")[1] == authorization.split(",k=")[1], "wrong public key")


def fcm(body, token_request, service_account_file):
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
    from google.auth import jwt
    from googleapiclient.discovery_cache import get_static_doc

    document = json.loads(get_static_doc("fcm", "v1"))
    method = document["resources"]["projects"]["resources"]["messages"]["methods"]["send"]
    validate(body, method["request"], document["schemas"], "body")

    account = json.loads(Path(service_account_file).read_text())
    key = load_key(account["private_key"].encode()).public_key()
    keys = {account["private_key_id"]: key.public_bytes(Encoding.PEM, PublicFormat.PKCS1)}
    form = dict(parse_qsl(token_request, strict_parsing=True))
    require(form["grant_type"] == "urn:ietf:params:oauth:grant-type:jwt-bearer", "wrong grant type")
    claims = jwt.decode(form["assertion"], keys, audience=account["token_uri"])
    require(claims["iss"] == account["client_email"], "wrong issuer")
    require(claims["scope"] in method["scopes"], "wrong scope")


def load_key(pem):
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    return load_pem_private_key(pem, password=None)


def validate(value, schema, schemas, path):
    """Validates objects and strings against a discovery document's schema. Refuses unknown fields and other types."""
    schema = schemas.get(schema.get("$ref"), schema)
    if schema["type"] == "object" and isinstance(value, dict):
        for name, item in value.items():
            field = schema.get("properties", {}).get(name, schema.get("additionalProperties"))
            require(field, f"{path}.{name}: unknown field")
            validate(item, field, schemas, f"{path}.{name}")
        return
    require(schema["type"] == "string" and isinstance(value, str), f"{path}: wrong type")
    require(value in schema.get("enum", [value]), f"{path}: unknown value")
    if schema.get("format") == "google-duration":
        require(re.fullmatch(r"\d+(\.\d+)?s", value), f"{path}: not a duration")


if __name__ == "__main__":
    {"vapid": vapid, "fcm": fcm}[sys.argv[1]](**json.loads(sys.argv[2]))
