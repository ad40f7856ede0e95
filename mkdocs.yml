site_name: Rashomon
site_description: A fault-injection testbed for replicated systems and applications

exclude_docs: |
  tools/

validation:
  omitted_files: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false  # the site works offline
  features: [content.code.copy, navigation.footer, navigation.indexes, navigation.tabs, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: blue grey}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: blue grey}

# Plain .html files, so that the site can also be read without a server. Only the search needs one: `mkdocs serve`.
use_directory_urls: false

extra_css: [style.css]

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - tables
  - toc: {permalink: true, toc_depth: 3}

nav:
  - Home: README.md
  - Tutorial:
      - tutorial/install.md
      - tutorial/start-the-cluster.md
      - tutorial/run-a-campaign.md
      - tutorial/fix-the-bug.md
      - tutorial/search-and-ci.md
  - How-to guides:
      - how-to/run-the-cluster.md
      - how-to/write-a-campaign.md
      - how-to/inject-faults.md
      - how-to/troubleshooting.md
      - how-to/describe-a-service.md
      - how-to/write-a-client.md
      - how-to/test-a-database.md
      - how-to/test-crash-recovery.md
      - how-to/search.md
      - how-to/accept-known-findings.md
      - how-to/use-in-ci.md
      - how-to/check-a-history.md
      - how-to/find-races.md
      - how-to/test-a-maelstrom-program.md
      - how-to/simulation.md
      - how-to/write-an-extension.md
  - Replication course:
      - course/README.md
      - course/primary-backup.md
      - course/log-shipping.md
      - course/read-only-replicas.md
      - course/consistency-models.md
      - course/quorums.md
      - course/two-phase-commit.md
      - course/paxos.md
      - course/multi-paxos-and-raft.md
      - course/leases.md
      - course/transactions.md
      - course/caches.md
      - course/wide-area.md
      - course/availability.md
  - Concepts:
      - concepts/verdicts.md
      - concepts/consistency-models.md
      - concepts/anomalies.md
      - concepts/known-bugs.md
      - benchmarks.md
      - concepts/glossary.md
  - Reference:
      - reference/commands.md
      - reference/campaigns.md
      - reference/system-descriptions.md
      - reference/start-lines.md
      - reference/search.md
      - reference/compose.md
      - reference/database-urls.md
      - reference/faults.md
      - reference/workloads.md
      - reference/protocols.md
      - reference/models.md
      - reference/checkers.md
      - reference/files.md
      - reference/history-formats.md
      - reference/maelstrom-protocol.md
      - reference/http.md
      - reference/python-api.md
      - reference/compatibility.md
      - reference/upgrading.md
