"""`rashomon availability`: for how long each protocol answers no write, if replicas fail and are repaired at random.

failures    draws when which replica is killed and restarted
outages     simulates a protocol with these failures, and measures the seconds without an answer, by cause
estimate    adds them up to a share of all time
picture     draws the estimates
"""
