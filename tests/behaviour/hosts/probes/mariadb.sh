#!/bin/sh -e
# Starts MariaDB as its image does. The accounts root and mysql log in through the socket.
install -d -o mysql -g mysql /run/mysqld /var/lib/mysql
options="--user=mysql --datadir=/var/lib/mysql --innodb-log-file-size=8M"
mariadb-install-db $options --skip-test-db --auth-root-socket-user=mysql
exec mariadbd $options
