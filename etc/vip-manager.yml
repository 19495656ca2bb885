# vip-manager 3 beside each member: the address is where the primary is. Change the first three lines.
ip: 10.0.0.100
netmask: 24
interface: eth0

# As its manual has it for Patroni, but for the port.
dcs-type: patroni
dcs-endpoints: http://127.0.0.1:5500
trigger-key: /leader
trigger-value: 200
