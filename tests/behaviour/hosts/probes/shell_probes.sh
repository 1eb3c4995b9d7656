#!/bin/bash
# Runs everyday programs as root of a container from `debian_image`, and prints a line for each.
probe() {
    if output=$(timeout 600 bash -ec "$2" 2>&1 </dev/null); then
        echo "ok $1"
    else
        echo "FAIL $1 $(echo "$output" | tail -4 | tr '\n' '|')"
    fi
}
cd /tmp
export DEBIAN_FRONTEND=noninteractive

probe apt-install 'echo "deb [trusted=yes] copy:/debs ./" >/etc/apt/sources.list; apt-get update
    apt-get install -y hello cron tmux; hello'
probe useradd-su 'useradd -m bob; su bob -c "id -un; touch ~/x" | grep bob'
probe sudo-from-user 'gosu app sudo -n id -u | grep -x 0'
probe sudo-from-root 'sudo -u app id -un | grep -x app'
probe runuser 'runuser -u app -- id -un | grep -x app'
probe chown-is-kept 'touch own; chown app:app own; stat -c %U own | tee /dev/stderr | grep -x app'
probe image-owner 'stat -c %U /home/app | tee /dev/stderr | grep -x app'
probe user-cannot-write-etc '! gosu app touch /etc/by-user'
probe user-respects-mode 'gosu app sh -c "touch ro; chmod 444 ro; ! (echo x >ro)"'
probe root-ignores-mode 'mkdir d555; chmod 555 d555; touch d555/x; echo a >f0; chmod 0 f0; cat f0
    test -w d555; rm -r d555'
probe git 'git init -q r; cd r; echo a >a; git add a
    git -c user.name=a -c user.email=a@b commit -qm a; git gc -q; git clone -q . ../r2
    git -C ../r2 fsck'
probe tar 'mkdir -p ta/d; echo a >ta/d/f; ln ta/d/f ta/h; ln -s d ta/l
    tar cf t.tar --owner 4321 --group 4321 ta; mkdir tb; tar xpf t.tar -C tb; cp -a tb tc
    rsync -a tb/ td/; diff -r tc td'
probe mv 'echo a >m1; mv m1 m2; mv -n m2 /var/tmp/m3; mv /usr/share/common-licenses /usr/share/cl'
probe rm-image-dir 'rm -r /usr/share/base-files; mkdir /usr/share/base-files
    test -z "$(ls /usr/share/base-files)"'
probe pip 'python3 -m pip install -q --no-compile --no-index --target /tmp/site /usr/share/python-wheels/setuptools*.whl'
probe uv 'uv venv -q --offline -p /usr/bin/python3 /tmp/v
    uv pip install -q --offline -p /tmp/v /usr/share/python-wheels/setuptools*.whl
    /tmp/v/bin/python -c "import setuptools"'
probe dev-fd 'diff <(echo a) <(echo a); echo b | cat /dev/stdin; echo c >/dev/stderr'
probe log-to-pid-1 'echo >/proc/1/fd/1'
probe ls-proc 'ls -al /proc >/dev/null; ps aux >/dev/null; df / /tmp; nproc'
probe du-root 'du -sx /etc; ls -l /dev/ /dev/pts'
probe sshd-root 'mkdir -p /run/sshd ~/.ssh; ssh-keygen -q -N "" -t ed25519 -f ~/.ssh/id_ed25519
    cp ~/.ssh/id_ed25519.pub ~/.ssh/authorized_keys; /usr/sbin/sshd -E /tmp/sshd.log
    until [ -s /run/sshd.pid ]; do sleep 0.1; done
    ssh -o StrictHostKeyChecking=no -o BatchMode=yes $(hostname) id || { cat /tmp/sshd.log; false; }'
probe tmux 'tmux new -d -s a "sleep 60" >/dev/null 2>/tmp/e || { cat /tmp/e; false; }; tmux ls'
probe tmux-as-user 'gosu app tmux new -d -s a "sleep 60"; gosu app tmux ls'
probe tini 'tini -- true'
probe make-j 'printf "all: a b c\na b c:\n\t@touch \$@\n" >Makefile; make -j3'
probe musl 'musl-probe kubernetes.default 443'
probe chroot 'chroot / true'
