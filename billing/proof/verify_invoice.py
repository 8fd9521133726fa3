#!/usr/bin/env python3
"""Checks an invoice line: verify_invoice.py PROOF.json KEY

A second program for what `verify-invoice` does, so that nobody has to trust either of them. It needs nothing but
Python, and follows RFC 6962 (trees), RFC 8032 (Ed25519) and C2SP signed-note (checkpoints).
"""
import base64
import calendar
import hashlib
import json
import sys
import time

P = 2**255 - 19
L = 2**252 + 27742317777372353535851937790883648493
D = -121665 * pow(121666, P - 2, P) % P
# The second form is for a click that has the id of another one. Its last part tells the two apart.
CLICK_FORMS = {("clicktally-click/1", 9), ("clicktally-click/2", 10)}


def add(a, b):
    (x1, y1, z1, t1), (x2, y2, z2, t2) = a, b
    e, f = (y1 - x1) * (y2 - x2) % P, (y1 + x1) * (y2 + x2) % P
    c, d = 2 * t1 * t2 * D % P, 2 * z1 * z2 % P
    e, f, g, h = f - e, d - c, d + c, f + e
    return e * f % P, g * h % P, f * g % P, e * h % P


def times(scalar, point):
    result = (0, 1, 1, 0)
    while scalar:
        if scalar & 1:
            result = add(result, point)
        point, scalar = add(point, point), scalar >> 1
    return result


def point(data):
    y = int.from_bytes(data, "little")
    sign, y = y >> 255, y & (1 << 255) - 1
    x2 = (y * y - 1) * pow(D * y * y + 1, P - 2, P) % P
    x = pow(x2, (P + 3) // 8, P)
    if x * x % P != x2:
        x = x * pow(2, (P - 1) // 4, P) % P
    check(y < P and x * x % P == x2 and (x or not sign), "a point is not on the curve")
    x = P - x if x & 1 != sign else x
    return x, y, 1, x * y % P


def is_signed(key, text, signature):
    s = int.from_bytes(signature[32:], "little")
    h = int.from_bytes(hashlib.sha512(signature[:32] + key + text).digest(), "little") % L
    base = point((4 * pow(5, P - 2, P) % P).to_bytes(32, "little"))
    left, right = times(s, base), add(point(signature[:32]), times(h, point(key)))
    return s < L and (left[0] * right[2] - right[0] * left[2]) % P == (left[1] * right[2] - right[1] * left[2]) % P == 0


def check(holds, what):
    if not holds:
        sys.exit("NOT PROVEN: " + what)


def decode(text):
    data = base64.b64decode(text, validate=True)
    check(base64.b64encode(data).decode() == text, "a hash is not written as usual")
    return data


def leaf(text):
    return hashlib.sha256(b"\0" + text.encode()).digest()


def node(left, right):
    return hashlib.sha256(b"\1" + left + right).digest()


def root(leaves):
    if len(leaves) < 2:
        return leaves[0] if leaves else hashlib.sha256().digest()
    half = 1 << (len(leaves) - 1).bit_length() - 1
    return node(root(leaves[:half]), root(leaves[half:]))


def root_by_proof(found, index, size, proof):
    """RFC 9162, section 2.1.3.2."""
    last = size - 1
    for other in proof:
        check(last, "the proof is too long")
        if index & 1 or index == last:
            found = node(other, found)
            while index and not index & 1:
                index, last = index >> 1, last >> 1
        else:
            found = node(found, other)
        index, last = index >> 1, last >> 1
    check(last == 0, "the proof is too short")
    return found


def open_note(note, key):
    check(key.count("+") >= 2, "the key is not of the form NAME+HASH+KEY: give the seller's whole public key")
    name, _, public = key.split("+", 2)
    public = decode(public)
    check(public[0] == 1 and len(public) == 33, "the key is not an Ed25519 key")
    key_hash = hashlib.sha256(name.encode() + b"\n" + public).digest()[:4]
    text, signatures = note[: note.rindex("\n\n") + 1], note[note.rindex("\n\n") + 2 :]
    for line in signatures.splitlines():
        check(line.startswith("\u2014 "), "the checkpoint is not a signed note")
        signer, signature = line[2:].split(" ", 1)
        if signer == name:
            signature = decode(signature)
            if signature[:4] == key_hash and len(signature) == 68 and is_signed(public[1:], text.encode(), signature[4:]):
                return text
    sys.exit("NOT PROVEN: the checkpoint has no valid signature of " + name)


def main(path, key):
    with open(path, encoding="utf-8", newline="") as file:
        bundle = json.load(file)
    check("earlier" not in bundle, "this is a consistency proof, and this program checks only invoice lines: use verify-invoice")
    _, size, tree_root = open_note(bundle["checkpoint"], key).splitlines()[:3]
    check(bundle["days"], "the line has no days")
    last, line, billed, net = (), None, set(), 0
    for day in bundle["days"]:
        check(0 <= day["index"] < int(size), "the checkpoint has no such day")
        found = root_by_proof(leaf(day["record"]), day["index"], int(size), [decode(p) for p in day["proof"]])
        check(found == decode(tree_root), "a day is not among those of the checkpoint")
        kind, date, revision, number, campaign, currency, price, clicks, before, clicks_root = day["record"].split("\t")
        check(kind == "clicktally-day/1", "a day is of another version")
        place, of_line = (date, int(revision), int(number)), (campaign, currency, int(price))
        check(place > last and line in (None, of_line), "a day is of another line, or comes twice")
        billed = billed if place[:2] == last[:2] else set()
        last, line, start = place, of_line, calendar.timegm(time.strptime(date, "%Y-%m-%d")) * 1000
        rows = [click.split("\t") for click in day["clicks"]]
        check(all((row[0], len(row)) in CLICK_FORMS for row in rows), "a click is of another version")
        check(all(row[6] == campaign for row in rows), "a click is of another campaign")
        check(all(start <= int(row[8]) < start + 86_400_000 for row in rows), "a click is of another day")
        places = [tuple(map(int, row[1:5])) for row in rows]
        check(all(one < next_ for one, next_ in zip(places, places[1:])), "the clicks are out of order")
        ids = {(row[5], *row[9:]) for row in rows}
        check(len(ids) == len(rows) and not ids & billed, "a click is billed twice")
        billed |= ids
        check(len(rows) == int(clicks) and root([leaf(c) for c in day["clicks"]]) == decode(clicks_root), "the clicks are others")
        net += int(clicks) - int(before)
    print(f"{net} clicks of campaign {line[0]} cost {net * line[2] / 1e6:.6f} {line[1]}.")


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except (OSError, LookupError, ValueError) as error:
        sys.exit(f"NOT PROVEN: the proof or the key cannot be read: {error}")
