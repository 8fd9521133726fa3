"""Prints the conversions of each model and channel, as ChannelAttribution finds them. Usage: reference.py PATHS.csv

ChannelAttribution is under the GPL. This test runs it as a separate program; clicktally neither links nor ships it.
"""

import json
import sys

import pandas
from ChannelAttribution import heuristic_models, markov_model

paths = pandas.read_csv(sys.argv[1])
simple = heuristic_models(paths, "path", "conversions", flg_pro=False).set_index("channel_name")
credits = {model: simple[f"{model}_touch"].to_dict() for model in ("first", "last", "linear")}
# It simulates the chain, so it needs many paths to come close.
markov = markov_model(paths, "path", "conversions", var_null="nulls", nsim_start=1e6, verbose=False, flg_pro=False)
credits["markov"] = markov.set_index("channel_name")["total_conversions"].to_dict()
print(json.dumps(credits))
