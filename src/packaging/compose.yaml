# Three nodes that find each other through one DNS name.
# See ../manual/containers.md for how to build the image and generate the cluster key.
services:
  lampfield:
    image: lampfield
    deploy:
      replicas: 3
    # The service name resolves to the addresses of all its containers.
    command: [start, --no-mdns, --peer, lampfield]
    environment:
      LAMPFIELD_KEY_FILE: /run/secrets/cluster.key
    secrets: [cluster.key]
    # The group that owns the key file, so that the node can read it.
    group_add: ['4001']
    read_only: true
    restart: unless-stopped
    healthcheck:
      test: [CMD, lampfield, members]

secrets:
  cluster.key:
    file: ./cluster.key
