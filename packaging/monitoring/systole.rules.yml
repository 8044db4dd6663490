# Alert rules for Prometheus. Scrape both nodes, every 60 s or more often.
# Prometheus asks each node at a moment of its own, so a sum over both would count a planned move as no owner or as two.
# These rules rest on durations that each node measures itself.
# The label `pair` holds the names of the nodes. Where two pairs have the same names, set it on their targets.
groups:
  - name: systole
    rules:
      - alert: SystoleNobodyServes
        expr: min by (pair, group, name) (systole_group_down_seconds) > 15
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.name }} is down for {{ $value | humanizeDuration }} ({{ $labels.pair }})"
          description: "On either node: systole status, then systole why."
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
          description: "Split brain: look at the cables and the switch between them, then compare the data."
      - alert: SystoleNoFigures
        expr: |
          (group by (pair) (last_over_time(systole_node_info[1d])) unless group by (pair) (systole_node_info))
          or on () absent(systole_group_held)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node tells who serves{{ with $labels.pair }} ({{ . }}){{ end }}"
          description: "Both nodes are down, or systole web on both."
      - alert: SystoleNotScraped
        expr: up == 0 and on (job, instance) last_over_time(systole_node_info[1d])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} gives no metrics"
          description: "A split brain would raise no alert. There: systemctl status systoled systole-web"
      - alert: SystoleNodeSilent
        expr: systole_node_heard == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} is not heard by {{ $labels.instance }}"
          description: "The next failure finds nobody who could take over."
      - alert: SystoleLinkDown
        expr: systole_link_up == 0 and on (instance, node) systole_node_heard == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.link }} between {{ $labels.instance }} and {{ $labels.node }} is silent"
          description: "With one link less, one more fault can make two owners."
      - alert: SystoleFilesDiffer
        expr: systole_configuration_differs == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has another configuration than {{ $labels.instance }}"
          description: "systole diff shows the lines."
      - alert: SystoleAmiss
        expr: systole_status == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Something is amiss on {{ $labels.instance }}"
          description: "The next failure may hurt. systole status says what it is, and what to do."
      - alert: SystoleServiceFails
        expr: increase(systole_failures_total[1h]) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.group }} failed {{ $value | humanize }} times within an hour on {{ $labels.instance }}"
          description: "systole why {{ $labels.group }}"
