# Needs the program `vault`.
description: >-
  HashiCorp Vault with integrated (Raft) storage and the key-value secrets engine. Reads are stale in rare cases.
leader_role: active
version: PATH=$PATH:/opt/rashomon/vault/bin vault version
options: {snapshot_entries: 0}  # 0 keeps the defaults of Vault
search_options: {snapshot_entries: 100}
ready_seconds: 60
prepare: |
  mkdir data
  SNAPSHOTS="snapshot_threshold = $snapshot_entries, trailing_logs = $snapshot_entries, snapshot_interval = \"1s\""
  cat > vault.hcl <<END
  api_addr = "http://$ME:8200"
  cluster_addr = "http://$ME:8201"
  disable_mlock = true
  listener "tcp" {
    address = "0.0.0.0:8200"
    tls_disable = true
  }
  storage "raft" {
    path = "data"
    node_id = "$ME"
    performance_multiplier = 1
    $([ $snapshot_entries = 0 ] || echo "$SNAPSHOTS")
    $(printf 'retry_join { leader_api_addr = "http://%s:8200" }\n' $REPLICAS)
  }
  END
run:
  vault: |
    PATH=$PATH:/opt/rashomon/vault/bin
    exec vault server -config=vault.hcl -log-level=warn
  # Vault starts sealed. `assemble` writes the unseal key into this directory once the cluster is initialized.
  unseal: |
    PATH=$PATH:/opt/rashomon/vault/bin
    export VAULT_ADDR=http://$ME:8200
    until vault status; do
      sleep 0.5
      [ ! -s key ] || vault operator unseal $(cat key) || true
    done >/dev/null 2>&1
    exec sleep infinity
# Clients cannot know a random token, so they use a fixed token. Like the unseal key, it is valid only for this test cluster.
assemble: |
  PATH=$PATH:/opt/rashomon/vault/bin
  export VAULT_ADDR=http://$ME:8200
  [ -s init ] || vault operator init -key-shares=1 -key-threshold=1 > init
  for replica in $REPLICAS; do sed -n 's/^Unseal Key 1: //p' init > $replica/key; done
  export VAULT_TOKEN=$(sed -n 's/^Initial Root Token: //p' init)
  vault token lookup all-clients || vault token create -id=all-clients -policy=root
  vault read sys/mounts/kv || vault secrets enable -version=1 kv
  vault operator raft autopilot set-config -server-stabilization-time=1s  # until a new replica may vote
  test $(vault operator raft list-peers | grep -c true) = $COUNT
maintenance:
  rotate the encryption key: {request: POST /v1/sys/rotate, weight: 15}
  step down:
    run: |
      PATH=$PATH:/opt/rashomon/vault/bin
      test $COUNT = 1 || VAULT_ADDR=http://$ME:8200 VAULT_TOKEN=all-clients vault operator step-down
http:
  port: 8200
  headers: {X-Vault-Token: all-clients}
  operations:
    read: {request: "GET /v1/kv/{key}", result: data.value, results: {404: null}}
    write: {request: "POST /v1/kv/{key}", body: {value: "{value}"}}
    delete: {request: "DELETE /v1/kv/{key}"}
    # 473 is a performance standby, and 474 a standby that cannot reach the active node.
    role: {request: "GET /v1/sys/health", results: {200: active, 429: standby, 473: standby, 474: standby}}
