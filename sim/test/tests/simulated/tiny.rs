//! A tiny image with BusyBox, which umoci builds.

use std::process::Command;

use starling_tests::needs;

use crate::Project;

/// The second layer removes `/old`. umoci drops the owners for a plain user, so tar sets them.
const SCRIPT: &str = r#"
mkdir -p root/bin root/etc/conf root/tmp root/run root/var root/data root/home/app top
cp "$(command -v busybox)" root/bin
for name in $(busybox --list | grep -v busybox); do ln -s /bin/busybox "root/bin/$name"; done
ln -s /run root/var/run
ln -s /dev/stdout root/var/out
printf 'root:x:0:0::/root:/bin/sh\napp:x:70:71::/home/app:/bin/sh\n' > root/etc/passwd
printf 'root:x:0:\napp:x:71:\nstaff:x:50:app\n' > root/etc/group
for name in old etc/conf/a etc/conf/b data/seed; do echo "$name" > "root/$name"; done
chmod 1777 root/tmp
touch top/.wh.old
umoci init --layout layout
umoci new --image layout:tiny
tar -cf 1.tar --owner 0 --group 0 -C root .
tar -cf 2.tar --owner 70 --group 71 -C top .wh.old -C ../root home/app
for layer in 1.tar 2.tar; do umoci raw add-layer --image layout:tiny $layer; done
umoci config --image layout:tiny --config.cmd sleep --config.cmd 9999 --config.env COLOR=red
rm -r root top ?.tar
"#;

impl Project {
    /// A project with only a `compose.yaml`, and the image `oci:layout:tiny`.
    pub(crate) fn with_image(compose: &str) -> Option<Self> {
        needs::BUSYBOX.find().and(needs::UMOCI.find())?;
        let project = Self(tempfile::tempdir().unwrap());
        project.write("compose.yaml", compose);
        project.shell(SCRIPT);
        Some(project)
    }

    /// Runs a script in its folder, and returns what that prints.
    pub(crate) fn shell(&self, script: &str) -> String {
        let output = Command::new("sh")
            .args(["-euc", &format!("umask 022\n{script}")])
            .current_dir(self.path(""))
            .output()
            .unwrap();
        assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}
