"""Synthetic lines that compress about as well as real chat.

Words are drawn by Zipf's law from 20,000 random ones with English letter frequencies, of which the common ones are short.
Their number per line is distributed exponentially, for a mean of about 64 bytes.
"""

import itertools
import math
import random
import zlib

LETTERS = "etaoinshrdlcumwfgypbvkjxqz"
PER_THOUSAND = (127, 91, 82, 75, 70, 67, 63, 61, 60, 43, 40, 28, 28, 24, 24, 22, 20, 20, 19, 15, 10, 8, 2, 2, 1, 1)
VOCABULARY, MEAN_WORDS = 20_000, 11.5


def vocabulary() -> list[str]:
    generator = random.Random(4)
    lengths = (2 + int(math.log(rank) * generator.uniform(0.3, 0.9)) for rank in range(1, VOCABULARY + 1))
    return ["".join(generator.choices(LETTERS, PER_THOUSAND, k=length)) for length in lengths]


WORDS = vocabulary()
CUMULATIVE = list(itertools.accumulate(1 / (rank + 2.7) ** 1.1 for rank in range(VOCABULARY)))


def line(seed: str) -> str:
    generator = random.Random(seed)
    count = 1 + int(generator.expovariate(1 / MEAN_WORDS))
    return " ".join(generator.choices(WORDS, cum_weights=CUMULATIVE, k=count))


def describe() -> str:
    blocks = ["\n".join(line(f"{block} {number}") for number in range(256)).encode() for block in range(40)]
    plain, compressed = (sum(map(len, each)) / 256 / len(blocks) for each in (blocks, map(zlib.compress, blocks)))
    return f"A line has {plain:.0f} bytes on average, and {compressed:.0f} among 256 that are compressed together."
