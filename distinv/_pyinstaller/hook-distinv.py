"""List the files that PyInstaller cannot find by following import statements."""


def hook(api):
    from PyInstaller.utils.hooks import collect_data_files, collect_entry_point

    # The plugins include distinv itself, whose metadata also gives `__version__`.
    metadata, plugins = collect_entry_point("distinv")
    api.add_datas(metadata + collect_data_files("distinv"))
    api.add_imports(*plugins, "distinv.sharedlog.nats", "distinv.sharedlog.postgresql")
