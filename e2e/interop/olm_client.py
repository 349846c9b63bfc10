"""An end-to-end encrypting client on libolm and libsodium, written from docs/protocols/encryption.md alone.

It shares no code with tim-e2ee, so the test that drives it shows that the page is sufficient and correct. It covers the formats and
the signature checks. It is not for real use: it keeps no state between runs, and stops at the first error.

Usage: olm_client.py URL NAME PASSWORD DOMAIN. Each line of input is a JSON array of a `Client` method and its arguments, and each line of
output is the result. A conversation is {"peer": ID} or {"room": ID}.
"""

import asyncio
import base64
import hashlib
import hmac
import itertools
import json
import os
import sys
import time
import urllib.request

import olm
import websockets
from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_decrypt as aead_decrypt
from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_encrypt as aead_encrypt
from nacl.signing import SigningKey, VerifyKey

ACK, LOGIN, OFFLINE, MESSAGE, EXTENSION = 12, 16, 17, 90, 98
JSON_BIT = SYNC_BIT = 0x80
OD_TYPES = {"message": 1, "edit": 20, "reaction": 21}
PASSPHRASE = "tim.e2ee.v1"
CHUNK_BYTES = 65536 + 16


def require(condition, problem):
    if not condition:
        raise ValueError(problem)


def label(name):
    return b"tim.e2ee.v1 " + name.encode() + b"\0"


def sha256(data):
    return hashlib.sha256(data).digest()


def hkdf(key, salt, info):
    return hmac.digest(hmac.digest(salt, key, "sha256"), info + b"\1", "sha256")


def padded(data):
    return base64.b64encode(data).decode()


def b64(data):
    return padded(data).rstrip("=")


def unb64(text):
    return base64.b64decode(text + "=" * (-len(text) % 4))


def grouped(data, digits, separator):
    text = data.hex()
    return separator.join(text[start : start + digits] for start in range(0, len(text), digits))


def fingerprint(master):
    return grouped(sha256(label("fingerprint") + unb64(master))[:20], 4, " ")


def recovery_text(key):
    return grouped(key + sha256(label("recovery") + key)[:4], 8, "-")


def signed(sign, name, document):
    text = json.dumps(document).encode()
    return sign(label(name) + text) + text


def verify(key, name, data):
    VerifyKey(unb64(key)).verify(label(name) + data[64:], data[:64])


def open_record(account, data):
    record = json.loads(data[64:])
    verify(record["master"], "record", data)
    require(record["account"] == account, "the record is for another account")
    return record


def open_device_document(name, data):
    document = json.loads(data[64:])
    signer = document["signer"]
    verify(signer["master"], "device", unb64(signer["certificate"]) + unb64(signer["device"]))
    verify(signer["device"], name, data)
    return document


def new_olm_account():
    """Returns an account and its address."""
    account = olm.Account()
    account.generate_fallback_key()
    (fallback,) = account.fallback_key["curve25519"].values()
    account.mark_keys_as_published()
    return account, {"identity": account.identity_keys["curve25519"], "fallback": fallback}


def box(address, data):
    session = olm.OutboundSession(olm.Account(), address["identity"], address["fallback"])
    return unb64(session.encrypt(data).ciphertext)


def open_box(account, data):
    message = olm.OlmPreKeyMessage(b64(data))
    text = olm.InboundSession(account, message).decrypt(message, unicode_errors="surrogateescape")
    return text.encode(errors="surrogateescape")


def download(url):
    with urllib.request.urlopen(url) as response:
        return response.read()


def decrypt_file(attachment, data):
    require(sha256(data) == unb64(attachment["sha256"]), "the file has another hash")
    chunks = [data[start : start + CHUNK_BYTES] for start in range(0, len(data), CHUNK_BYTES)]
    plain = b""
    for number, chunk in enumerate(chunks):
        nonce = bytes(15) + number.to_bytes(8, "big") + bytes([number == len(chunks) - 1])
        plain += aead_decrypt(chunk, None, nonce, unb64(attachment["key"]))
    require(len(plain) == attachment["size"], "the file has another size")
    return plain


class Connection:
    """The tim protocol in JSON."""

    def __init__(self, socket):
        self.socket = socket
        self.ids = itertools.count(time.time_ns() // 1000)

    async def send(self, command, value):
        await self.socket.send(bytes([command | JSON_BIT]) + json.dumps(value).encode())

    async def exchange(self, command, value, is_response):
        await self.send(command, value)
        while True:
            frame = await self.socket.recv()
            start = 5 if frame[0] & SYNC_BIT else 1
            if start == 5:
                await self.socket.send(bytes([ACK | JSON_BIT]) + frame[1:5])
            response = json.loads(frame[start:] or b"{}")
            require("error" not in response, response.get("error"))
            if is_response(response):
                return response

    async def request(self, command, fields):
        number = next(self.ids)
        return await self.exchange(command, {"id": number, **fields}, lambda response: response.get("id") == number)

    async def call(self, op, **fields):
        return await self.request(EXTENSION, {"op": op, **fields})


class Client:
    def __init__(self, connection, account, base_url):
        self.connection, self.call = connection, connection.call
        self.account, self.base_url = account, base_url
        self.device, self.address = new_olm_account()
        self.signer = None
        self.pins = {}

    async def create(self):
        """Creates an identity, and returns its recovery key."""
        recovery, salt = os.urandom(32), os.urandom(32)
        reader, address = new_olm_account()
        record = {"account": self.account, "generation": int(time.time()), "version": 0, "reader": address}
        record |= {"salt": b64(salt), "devices": [], "removed": []}
        vault = {"readers": {address["fallback"]: reader.pickle(PASSPHRASE).decode()}}
        await self._put_device(recovery, record, vault, {}, {})
        return recovery_text(recovery)

    async def add_device(self, text):
        """Joins the account's identity, and returns its fingerprint."""
        recovery = bytes.fromhex(text.replace("-", ""))[:32]
        require(recovery_text(recovery) == text, "the recovery key has a wrong checksum")
        keys, record, boxes, sealed = await self._own_keys()
        vault = self._open_vault(hkdf(recovery, unb64(record["salt"]), label("vault")), record, sealed)
        await self._put_device(recovery, record, vault, boxes, {"token": keys["token"]})
        return fingerprint(self.signer["master"])

    async def encrypt(self, chat):
        await self.call("encrypt", **chat)

    async def admit(self, room, accounts):
        """Signs the first member list of an encrypted room."""
        keys = await self.call("conversationKeys", room=room)
        records = await self._records([self.account, *accounts])
        members = [{"account": account, "master": record["master"]} for account, record in records.items()]
        document = {"signer": self.signer, "room": room, "version": 1, "members": members, "former": []}
        data = padded(signed(self._sign, "members", document))
        await self.call("putMemberList", room=room, epoch=keys["epoch"], version=1, memberList=data)

    async def send(self, chat, content):
        """Sends content in a new session, and returns the `mid` of the echo."""
        keys = await self.call("conversationKeys", **chat)
        records = await self._records(keys["members"] if "room" in chat else [self.account, chat["peer"]])
        plain = {"master": self.signer["master"], "generation": records[self.account]["generation"], "content": content}
        if "room" in chat:
            plain["list"], listed = await self._member_list(chat["room"], keys)
            records = {account: record for account, record in records.items() if listed.get(account) == record["master"]}
        session = olm.OutboundGroupSession()
        header = {"signer": self.signer, "sender": self.account, **chat, "session": session.id, "epoch": keys["epoch"]}
        boxes = [
            {"account": account, "data": padded(box(record["reader"], unb64(session.session_key)))}
            for account, record in records.items()
        ]
        header = padded(signed(self._sign, "header", header))
        await self.call("putGrants", **chat, epoch=keys["epoch"], session=session.id, header=header, boxes=boxes)

        text = json.dumps(plain).encode()
        data = b"\1" + unb64(session.id) + unb64(session.encrypt(text + b" " * (-len(text) % 128)))
        message = {"odType": OD_TYPES[content.get("kind", "message")], "dataString": "[Encrypted message]"}
        message |= {"dataBinary": padded(data), "extend": {"e2": keys["epoch"]}}
        if "room" in chat:
            message |= {"msType": 3, "roomTid": {"node": chat["room"]}}
        else:
            message |= {"msType": 2, "toTid": {"node": chat["peer"]}}
        if "target" in content:
            message["mid"] = content["target"]
        return (await self.connection.request(MESSAGE, message))["mid"]

    async def history(self, chat):
        """Returns the decrypted messages, oldest first, with the texts of their reactions and of their file."""
        items = []
        for item in reversed((await self.call("history", **chat))["messages"]):
            message = item["message"]
            sender, mid = message["fromTid"]["node"], message["mid"]
            content, epoch = await self._decrypt(chat, sender, message["dataBinary"])
            require(epoch == message["extend"]["e2"], "the message names another epoch")
            expected = ("edit", mid) if "editedAt" in item else ("message", None)
            require((content.get("kind", "message"), content.get("target")) == expected, "the message was moved")
            shown = {"text": content.get("text", "")}
            for reaction in item.get("reactions", []):
                inner, _ = await self._decrypt(chat, reaction["account"], reaction["data"])
                require((inner["kind"], inner["target"]) == ("reaction", mid), "the reaction was moved")
                shown.setdefault("reactions", []).append(inner["text"])
            if content.get("attachment"):
                path = (await self.call("download", **chat, mid=mid))["attachment"]["path"]
                data = await asyncio.to_thread(download, self.base_url + path)
                shown["file"] = decrypt_file(content["attachment"], data).decode()
            items.append(shown)
        return items

    def _sign(self, data):
        return unb64(self.device.sign(data))

    async def _put_device(self, recovery, record, vault, boxes, token):
        master = SigningKey(hkdf(recovery, b"", label("master")))
        vault_key = hkdf(recovery, unb64(record["salt"]), label("vault"))
        key = self.device.identity_keys["ed25519"]
        certificate = b64(master.sign(label("device") + unb64(key)).signature)
        self.signer = {"master": b64(bytes(master.verify_key)), "device": key, "certificate": certificate}
        record |= {"master": self.signer["master"], "version": record["version"] + 1}
        record["vaultKeyHash"] = b64(sha256(label("vault key") + vault_key))
        record["devices"].append({"key": key, "certificate": certificate, "address": self.address})
        vault.setdefault("devices", {})[key] = {"id": "libolm", "name": "libolm", "addedMs": time.time_ns() // 1_000_000}
        boxes = json.dumps({**boxes, key: b64(box(self.address, vault_key))}).encode()
        nonce = os.urandom(24)
        sealed = nonce + aead_encrypt(json.dumps(vault).encode(), label("vault"), nonce, vault_key)
        data = signed(lambda text: master.sign(text).signature, "record", record)
        await self.call("putKeys", record=padded(data), vault=padded(len(boxes).to_bytes(4, "big") + boxes + sealed), **token)

    async def _own_keys(self):
        keys = await self.call("keys")
        vault = unb64(keys["vault"])
        end = 4 + int.from_bytes(vault[:4], "big")
        return keys, open_record(self.account, unb64(keys["records"][0]["record"])), json.loads(vault[4:end]), vault[end:]

    @staticmethod
    def _open_vault(key, record, sealed):
        require(sha256(label("vault key") + key) == unb64(record["vaultKeyHash"]), "wrong vault key")
        return json.loads(aead_decrypt(sealed[24:], label("vault"), sealed[:24], key))

    async def _reader(self, data):
        """Returns the reader that a box is for. It opens the vault as a device does, without the recovery key."""
        _, record, boxes, sealed = await self._own_keys()
        vault = self._open_vault(open_box(self.device, unb64(boxes[self.signer["device"]])), record, sealed)
        return olm.Account.from_pickle(vault["readers"][b64(data[3:35])].encode(), PASSPHRASE)

    async def _records(self, accounts):
        found = (await self.call("records", accounts=accounts))["records"]
        records = {item["account"]: open_record(item["account"], unb64(item["record"])) for item in found}
        for account, record in records.items():
            require(self.pins.setdefault(account, record["master"]) == record["master"], "an identity has changed")
        return records

    async def _member_list(self, room, keys):
        """Returns the list's version, and the master of each member."""
        document = open_device_document("members", unb64(keys["memberList"]))
        founder = (await self._records([keys["founder"]]))[keys["founder"]]
        require((document["room"], document["signer"]["master"]) == (room, founder["master"]), "a foreign member list")
        return document["version"], {member["account"]: member["master"] for member in document["members"]}

    async def _decrypt(self, chat, sender, text):
        """Returns the content, and the epoch of its session."""
        data = unb64(text)
        require(data[0] == 1, "unsupported version")
        session_id = b64(data[1:33])
        (grant,) = (await self.call("grants", **chat, sessions=[{"sender": sender, "session": session_id}]))["grants"]
        header = open_device_document("header", unb64(grant["header"]))
        place = chat if "room" in chat or sender == self.account else {"peer": self.account}
        expected = {"sender": sender, "session": session_id, **place}
        require(all(header.get(field) == value for field, value in expected.items()), "the header is misplaced")
        master = (await self._records([sender]))[sender]["master"]
        if "room" in chat:
            _, listed = await self._member_list(chat["room"], await self.call("conversationKeys", **chat))
            require(listed.get(sender) == master, "the sender is not a member")
        key_box = unb64(grant["data"])
        session = olm.InboundGroupSession(b64(open_box(await self._reader(key_box), key_box)))
        require(session.id == session_id, "the box holds another session")
        plain, _ = session.decrypt(b64(data[33:]), unicode_errors="strict")
        require(len(plain.encode()) % 128 == 0, "the plaintext is not padded")
        plain = json.loads(plain)
        require(header["signer"]["master"] == plain["master"] == master, "the sender has another identity")
        return plain["content"], header["epoch"]


async def main(url, name, password, domain):
    async with websockets.connect(url, max_size=None) as socket:
        connection = Connection(socket)
        login = {"name": name, "pwd": password, "domain": domain, "termtyp": 2}
        login["extend"] = {"tim.extensions": "1", "tim.device": "libolm"}
        ack = await connection.exchange(LOGIN, login, lambda response: response.get("timType") == LOGIN)
        await connection.send(OFFLINE, {})
        client = Client(connection, ack["n"], url.replace("ws", "http", 1).removesuffix("/tim"))
        while line := await asyncio.to_thread(sys.stdin.readline):
            method, *arguments = json.loads(line)
            print(json.dumps(await getattr(client, method)(*arguments)), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
