production:
  primary:
    adapter: postgresql
    host: <%= ENV.fetch("NODE") %>
    port: 5432
  replica:
    adapter: postgresql
    host: <%= ENV.fetch("NODE") %>
    port: 5434
    replica: true
