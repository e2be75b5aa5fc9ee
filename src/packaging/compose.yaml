# Three nodes that find each other through one DNS name.
# See ../manual/containers.md for how to build the image and generate the cluster key.
x-node: &node
  image: lampfield
  # The alias resolves to the addresses of all three containers.
  networks:
    default:
      aliases: [lampfield]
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

# Each node is a service of its own, because the replicas of a service would share a named volume.
services:
  node1:
    <<: *node
    hostname: node1
    volumes: ['node1:/var/lib/lampfield']
  node2:
    <<: *node
    hostname: node2
    volumes: ['node2:/var/lib/lampfield']
  node3:
    <<: *node
    hostname: node3
    volumes: ['node3:/var/lib/lampfield']

volumes:
  node1:
  node2:
  node3:

secrets:
  cluster.key:
    file: ./cluster.key
