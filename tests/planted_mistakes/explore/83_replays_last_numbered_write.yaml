systems: tests.planted_mistakes.83_replays_last_numbered_write:ReplaysLastNumberedWrite
workloads: {register: {cas: 0}}
