import assert from "node:assert/strict";
import { test } from "node:test";
import { displayAddress, isMeantAsAddress, parseAddress, readAddress, toAccount } from "../dist/address.js";

// The crate tim-address has the same vector.
const ID = "tim1gaytemzugu3doobzmfrggzdfmztwq2lknnwg23tpobyxe43uov3a";
const CHECKSUMMED = "timc1xqcnyve5x5mrwwpev93xxer9venks6t2ddkx6mn0wpchyum5w4mq8gunfv";

test("both forms of an address name the same account", () => {
  for (const form of [ID, CHECKSUMMED, CHECKSUMMED.toUpperCase()]) {
    assert.deepEqual([readAddress(` ${form}\n`), toAccount(form), displayAddress(form)], [ID, ID, CHECKSUMMED]);
    assert.equal(displayAddress(`tim:${form}?via=ID@host:1`), `tim:${CHECKSUMMED}?via=ID@host:1`);
    assert.equal(displayAddress(`https://a.example/chat?b#add=tim:${form}?via=c`), `tim:${CHECKSUMMED}?via=c`);
    assert.ok(isMeantAsAddress(form));
  }
  for (const name of ["alice", "tim1", "timc1"]) {
    assert.deepEqual([isMeantAsAddress(name), toAccount(name), displayAddress(name)], [false, name, name]);
  }
  assert.throws(() => readAddress(ID.slice(0, -1)), { reason: "malformedAddress" });
});

test("every wrong, missing or extra character is reported as a typo", () => {
  for (let at = 5; at < CHECKSUMMED.length; at++) {
    const [start, end] = [CHECKSUMMED.slice(0, at), CHECKSUMMED.slice(at)];
    const typos = [..."abcdefghijklmnopqrstuvwxyz0123456789"].flatMap((one) => [one + end, one + end.slice(1)]);
    for (const rest of ["", end.slice(1), ...typos].filter((rest) => rest !== end)) {
      assert.equal(parseAddress(start + rest), undefined);
      assert.throws(() => readAddress(start + rest), { reason: "mistypedAddress" });
    }
  }
});
