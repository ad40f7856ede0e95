systems: shop.yaml
workloads: records
clients: {resend: true}
faults: [kill: {target: db}, lose-response: {from: api, to: db}, lose-response: {from: client, to: api}]
