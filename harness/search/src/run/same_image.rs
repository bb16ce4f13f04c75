//! Tells whether two systems in containers are one build.
//!
//! `--base` compares a build with an older one. If both name the same image, the comparison could
//! test that image against itself and miss a regression, so it is refused or gets a caveat.

use std::collections::BTreeSet;
use std::path::PathBuf;

use cluster::system;

use super::Prepared;
use super::inputs::trees;

impl Prepared {
    /// The images that both systems name.
    pub(crate) fn common_images(&self, other: &Prepared) -> BTreeSet<PathBuf> {
        &self.image_names(|_| true) & &other.image_names(|_| true)
    }

    /// One of those that must hold the change, because both systems build it, or because nothing
    /// else can differ. The second build of that image has then replaced the first.
    pub(crate) fn only_image_with(&self, other: &Prepared) -> Option<PathBuf> {
        let (common, compose) = (self.common_images(other), self.built.system.compose.as_ref());
        let built = self.image_names(|role| compose.is_some_and(|it| it.built.contains(role)));
        if let Some(image) = built.intersection(&common).next() {
            return Some(image.clone());
        }

        let image = common.first().filter(|_| common == self.image_names(|_| true))?.clone();
        let mounts_code =
            self.mounted().iter().any(|it| !trees::digests(it, trees::is_code).is_empty());
        (!mounts_code && self.configuration() == other.configuration()).then_some(image)
    }

    /// The references of some roles' images, with paths in their canonical form.
    fn image_names(&self, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<PathBuf> {
        let roles = self.built.system.roles.0.iter().filter(|(name, _)| is_wanted(name));
        let names = roles.filter_map(|(_, it)| it.image.as_ref());
        names.map(|it| self.host_path(it)).collect()
    }

    /// The host's paths that containers mount.
    fn mounted(&self) -> Vec<PathBuf> {
        let volumes = self.built.system.all_roles().flat_map(|it| &it.volumes);
        volumes.filter_map(|it| it.source.as_ref()).map(|it| self.host_path(it)).collect()
    }

    fn host_path(&self, text: &str) -> PathBuf {
        let text = system::fill(text, &self.built.places).unwrap_or_else(|_| text.to_owned());
        let path = self.place("system_dir").unwrap_or_default().join(&text);
        path.canonicalize().unwrap_or_else(|_| text.into())
    }

    /// What the containers get besides their images.
    fn configuration(&self) -> String {
        let system = &self.built.system;
        let roles = Vec::from_iter(
            system.all_roles().map(|it| (it.count, &it.command, &it.args, &it.env, &it.files)),
        );
        let mounted =
            self.mounted().into_iter().flat_map(|it| trees::digests(&it, |_| true).into_values());
        format!(
            "{:?}",
            (roles, &system.env, &system.files, &system.options, Vec::from_iter(mounted))
        )
    }
}
