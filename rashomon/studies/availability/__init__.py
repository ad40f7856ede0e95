"""`rashomon availability`: estimates how long each protocol cannot serve writes when replicas fail and recover at
random.

    failures    generates the times at which replicas are killed and restarted
    outages     simulates a protocol under these failures, and measures the downtime by cause
    estimate    extrapolates the measured downtime to a fraction of all time
    picture     renders the estimates as a chart
"""
