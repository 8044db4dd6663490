<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>Systole</short>
  <description>Heartbeats between the nodes of a Systole pair. The service high-availability does not open this port.</description>
  <port protocol="udp" port="694"/>
</service>
