# npm run deb && docker build -f src/packaging/Dockerfile -t lampfield .
# docker run --network host -e LAMPFIELD_ADMIT=known -v lampfield:/var/lib/lampfield lampfield
FROM debian:trixie-slim
COPY lampfield_*.deb /tmp/
RUN apt-get update && apt-get install -y tini /tmp/lampfield_*_"$(dpkg --print-architecture)".deb && rm -rf /tmp/lampfield_* /var/lib/apt/lists/*
# An image cannot tell a new server from an upgraded one, which must go on as before.
RUN sed -i '/^admit = /d' /etc/lampfield/lampfield.conf
RUN install -d -o lampfield -g lampfield -m 700 /var/lib/lampfield
VOLUME /var/lib/lampfield
USER lampfield
ENV LAMPFIELD_DATA_DIR=/var/lib/lampfield
# Node.js does not reap the orphaned children of hooks. With -s, tini also does under another init.
ENTRYPOINT ["tini", "-s", "--", "lampfield"]
CMD ["start"]
