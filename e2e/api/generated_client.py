"""Follows the tutorial's backend with the client that check-openapi generates from the OpenAPI document.

It prints the number of its message.
"""

import importlib
import os
from typing import Any

# The package exists only during the check.
models = importlib.import_module("tim_admin.models")
client = importlib.import_module("tim_admin").AuthenticatedClient(os.environ["TIM_URL"], os.environ["TIM_TOKEN"])


def call(operation: str, *path: str, **arguments: object) -> Any:
    return importlib.import_module(f"tim_admin.api.{operation}").sync(*path, client=client, **arguments)


def main() -> None:
    for name in ("alice", "bob"):
        account = call("accounts.declare_account", f"name:{name}", body=models.Profile(nickname=name))
        assert account.result == "created", account
    declaration = models.RoomDeclaration(topic="Order 1001", members=["name:alice", "name:bob"])
    room = call("rooms.declare_room", "name:order-1001", body=declaration)
    assert sorted(room.account_names[member] for member in room.added) == ["alice", "bob"], room

    message = models.NewMessage(room="name:order-1001", text="Shipped")
    for _ in range(2):
        sent = call("messages.send_message", "name:alice", body=message, idempotency_key="shipped")
    history = call("history.read_room_history", "name:order-1001")
    assert [(each.number, each.text) for each in history.messages] == [(sent.message.number, "Shipped")], history

    refused = call("accounts.read_profile", "name:nobody")
    assert refused.code == "TIM-A105", refused
    print(sent.message.number)


if __name__ == "__main__":
    main()
