"""Writes tickets.csv: made-up support tickets, each with the team that should answer it.

Usage: python make_data.py [ROWS]

Keywords are not enough: the teams share words, and half of the tickets also mention another team's problem, which
is solved. One label in ten is drawn at random, so no model can expect an accuracy above 92.5 %.
"""

import csv
import pathlib
import random
import sys

PROBLEMS = {
    "account": [
        "I cannot sign in to see my {item} order",
        "the password reset email never arrived",
        "somebody else ordered a {item} under my name",
        "my profile was locked after I changed my card",
        "the login code goes to my old number",
        "my address book shows another customer's details",
    ],
    "billing": [
        "I was charged twice for the {item}",
        "the refund for the broken {item} never arrived",
        "the invoice shows the wrong address",
        "my card was declined when I ordered the {item}",
        "the discount code was not applied to my order",
        "I paid for delivery although it should be free",
    ],
    "repairs": [
        "the {item} stopped working after a week",
        "the {item} cannot be charged",
        "the {item} shows an error code when it starts",
        "the {item} I paid so much for gets very hot",
        "the screen of the {item} is locked up since the update",
        "the {item} you delivered makes a rattling noise",
    ],
    "shipping": [
        "the {item} I paid for never arrived",
        "the parcel went to my old address",
        "the tracking number stopped working",
        "the courier left the {item} with somebody else",
        "my account has shown the {item} in transit for a week",
        "nobody was there to sign for the parcel",
    ],
}
ITEMS = ["camera", "laptop", "monitor", "phone", "printer", "speaker", "tablet", "watch"]
OPEN = ["Hello, {}.", "Please help: {}.", "Today {}.", "I am writing because {}.", "Unfortunately {}."]
SOLVED = ["Last month {}, but you fixed that.", "Earlier {}, which is solved.", "Never mind that {}."]


def ticket(rng: random.Random) -> tuple[str, str]:
    def sentence(frames: list[str], team: str) -> str:
        return rng.choice(frames).format(rng.choice(PROBLEMS[team]).format(item=rng.choice(ITEMS)))

    team, other = rng.sample(list(PROBLEMS), 2)
    sentences = [sentence(OPEN, team)]
    if rng.random() < 0.5:
        sentences.append(sentence(SOLVED, other))
    rng.shuffle(sentences)
    return " ".join(sentences), rng.choice(list(PROBLEMS)) if rng.random() < 0.1 else team


def main() -> None:
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 2000
    rng = random.Random(0)
    path = pathlib.Path(__file__).with_name("tickets.csv")
    with path.open("w", newline="", encoding="utf-8") as file:
        writer = csv.writer(file)
        writer.writerow(["text", "team"])
        writer.writerows(ticket(rng) for _ in range(count))
    print(f"wrote {count} tickets to {path}")


if __name__ == "__main__":
    main()
