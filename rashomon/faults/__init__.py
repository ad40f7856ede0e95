"""The faults that Rashomon injects. They access a cluster only through the interface in `rashomon.faults.cluster`."""
