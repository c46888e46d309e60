# `load DIR` runs MariaDB under transactions. `check DIR` starts it on a point, checks it, and prints
# the number of transactions.
# shellcheck shell=sh
set -eu
sql="mariadb --no-defaults --socket=/tmp/mariadb --batch --skip-column-names --unbuffered"

# The small log and pool make checkpoints and writes of pages frequent.
mariadbd --no-defaults --datadir="$2" --socket=/tmp/mariadb --user=root --skip-networking \
    --skip-grant-tables --innodb-log-file-size=4M --innodb-log-buffer-size=2M \
    --innodb-buffer-pool-size=8M --innodb-stats-persistent=off --key-buffer-size=0 \
    --aria-pagecache-buffer-size=1M --innodb-temp-data-file-path=../../tmp/ibtmp1:3M:autoextend >&2 &
until $sql --execute 'DO 1' 2>/dev/null; do kill -0 $!; sleep 0.02; done

if [ "$1" = load ]; then
    $sql <<'SQL'
CREATE DATABASE bank;
USE bank;
CREATE TABLE accounts (id int PRIMARY KEY, balance bigint, filler char(250), KEY (balance));
CREATE TABLE history (n int AUTO_INCREMENT PRIMARY KEY, amount int);
INSERT INTO accounts SELECT seq, 0, '' FROM seq_0_to_19999;
SELECT 'ready';
DELIMITER //
BEGIN NOT ATOMIC LOOP
    SET @account = floor(rand() * 20000), @amount = 1 + floor(rand() * 1000);
    START TRANSACTION;
    UPDATE accounts SET balance = balance + @amount WHERE id = @account;
    DO sleep(0.005);
    INSERT INTO history (amount) VALUES (@amount);
    COMMIT;
END LOOP; END //
SQL
else
    for table in accounts history; do
        result=$($sql --execute "CHECK TABLE bank.$table EXTENDED")
        [ "$result" = "$(printf 'bank.%s\tcheck\tstatus\tOK' $table)" ] || { echo "$result" >&2; exit 1; }
    done
    $sql --execute "SELECT count(*) FROM bank.history
                    HAVING sum(amount) = (SELECT sum(balance) FROM bank.accounts)"
fi
