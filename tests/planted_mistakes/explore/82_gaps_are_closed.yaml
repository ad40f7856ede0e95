systems: tests.planted_mistakes.82_gaps_are_closed:ClosesGaps
workloads: register
