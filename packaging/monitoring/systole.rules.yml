# Alert rules for Prometheus. Scrape both nodes, every 60 s or more often.
# The nodes are scraped at different moments, so a sum over both could mistake a switchover for an outage or a split brain. These
# rules use durations that each node measures itself.
# The label `pair` holds the node names. If two pairs have the same names, set that label on their targets.
groups:
  - name: systole
    rules:
      - alert: SystoleNobodyServes
        expr: min by (pair, group, name) (systole_group_down_seconds) > 15
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} has been down for {{ $value | humanizeDuration }} ({{ $labels.pair }})"
          description: "No node runs this group. Run systole status and systole why on either node."
      # Each sample says from when to when a node ran the group. The spans must overlap by more than a scrape takes.
      - alert: SystoleTwoServe
        expr: |
          count by (pair, group, name) (systole_group_held_seconds > 0) > 1
          and
            min by (pair, group, name) (timestamp(systole_group_held_seconds) and systole_group_held_seconds > 0)
          - max by (pair, group, name) (timestamp(systole_group_held_seconds) - (systole_group_held_seconds > 0))
          > 5
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} runs on {{ $value }} nodes at once ({{ $labels.pair }})"
          description: "Split brain: check the network between the nodes, then compare their data."
      - alert: SystoleNoFigures
        expr: |
          (group by (pair) (last_over_time(systole_node_info[1d])) unless group by (pair) (systole_node_info))
          or on () absent(systole_group_held)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No Systole node provides metrics{{ with $labels.pair }} ({{ . }}){{ end }}"
          description: "Both nodes are down, or systoled or systole-web has stopped on both."
      - alert: SystoleNotScraped
        expr: up == 0 and on (job, instance) last_over_time(systole_node_info[1d])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Cannot scrape {{ $labels.instance }}"
          description: "A split brain would raise no alert. On that node, run: systemctl status systoled systole-web"
      - alert: SystoleNodeSilent
        expr: systole_node_heard == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} receives no heartbeats from {{ $labels.node }}"
          description: "That node is dead or unreachable, so it cannot take over. Check it and its links."
      - alert: SystoleLinkDown
        expr: systole_link_up == 0 and on (instance, node) systole_node_heard == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Link {{ $labels.link }} between {{ $labels.instance }} and {{ $labels.node }} is down"
          description: "Another link failure could cause a split brain. Check the cable, the switch and the firewall."
      - alert: SystoleFilesDiffer
        expr: systole_configuration_differs == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The configurations of {{ $labels.node }} and {{ $labels.instance }} differ"
          description: "Run systole diff to see the differences."
      - alert: SystoleAmiss
        expr: systole_status == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Systole is degraded on {{ $labels.instance }}"
          description: "The next failover may not work. Run systole status on that node for the cause and the fix."
      - alert: SystoleServiceFails
        expr: increase(systole_failures_total[1h]) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.group }} failed {{ $value | humanize }} times within an hour on {{ $labels.instance }}"
          description: "For the errors, run: systole why {{ $labels.group }}"
