systems: tests.planted_mistakes.74_new_members_clear_acceptances:NewMembersClearAcceptances
workloads: register
cluster: simulated
replicas: {server: 3, spare: 2}
faults:
  members change: [join, leave, replace, partition, latency, slow, reset, kill, pause, message-loss, duplicate, reorder,
                   disk-slow, disk-full, sync-fails]
